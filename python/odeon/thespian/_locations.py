"""The `host:port` by which Thespian programs name an actor system. No message travels through that port."""

import functools
import ipaddress
import os
import socket
from pathlib import Path
from typing import Any, NamedTuple

from thespian.actors import InvalidActorAddress

_MACHINE = "machine "


class Location(NamedTuple):
    host: str
    """An IP address. Loopback addresses are replaced by the machine's identity, because every machine has them."""
    port: int

    @property
    def is_loopback(self) -> bool:
        return self.host.startswith(_MACHINE)

    def __str__(self) -> str:
        return f"{'localhost' if self.is_loopback else self.host}:{self.port}"


@functools.cache
def this_machine() -> str:
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    return f"{_MACHINE}{boot} {os.stat('/proc/self/ns/net').st_ino}"


def parse(given: Any, default_port: int) -> Location:
    """Reads `"host"`, `"host:port"` or `(host, port)`."""
    try:
        parts: Any = given.split(":") if isinstance(given, str) else given
        host, port = parts if len(parts) > 1 else (parts[0], default_port)
        address = ipaddress.ip_address(socket.gethostbyname(host) if host and host != socket.gethostname() else 0)
        return Location(this_machine() if address.is_loopback or address.is_unspecified else str(address), int(port))
    except (OSError, LookupError, TypeError, ValueError) as error:
        raise InvalidActorAddress(given, f"not the `host:port` of an actor system: {error}") from None


def is_this_machine(host: str) -> bool:
    if host.startswith(_MACHINE):
        return host == this_machine()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            # Connecting sends nothing. It fails for a foreign address that `ip_nonlocal_bind` has let us bind.
            probe.bind((host, 0))
            probe.connect(probe.getsockname())
        except OSError:
            return False
    return True

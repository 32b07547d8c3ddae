"""The admin's TCP port, by which programs check whether a system is running."""

import asyncio
import contextlib
import socket
from collections.abc import Iterator

from ._link import log


@contextlib.contextmanager
def listening(port: int) -> Iterator[None]:
    """Closes every connection without reading from it, because Thespian's clients would send pickles."""
    try:
        listener = socket.create_server(("", port))
    except (OSError, OverflowError) as error:
        log.warning("the system runs without its Admin Port %d, which only shows that it is running: %s", port, error)
        yield
        return

    def refuse() -> None:
        with contextlib.suppress(OSError):
            listener.accept()[0].close()

    with listener:
        listener.setblocking(False)
        asyncio.get_running_loop().add_reader(listener, refuse)
        try:
            yield
        finally:
            asyncio.get_running_loop().remove_reader(listener)

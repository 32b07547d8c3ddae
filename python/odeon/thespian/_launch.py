"""Finds the running actor system of a port, or starts it.

A system holds a lock on a file beside the agent's socket, and the file contains the address of its admin.
"""

import fcntl
import os
import select
import time
import uuid
from pathlib import Path

from thespian.actors import ActorSystemStartupFailure

from .._errors import Error
from . import _supervisor
from ._limits import START_TIMEOUT
from ._link import link_to
from ._processes import fork
from ._protocol import Failure, Hello
from ._settings import Settings

_REPORT_BYTES = 4096


def find_or_start(settings: Settings) -> str:
    """Returns the address of the admin."""
    key = uuid.uuid4().hex if settings.port is None else settings.port
    path = Path(f"{settings.agent.resolve()}.thespian-{key}")
    deadline = time.monotonic() + START_TIMEOUT
    try:
        if not settings.agent.exists():
            link_to(settings.agent)  # Its error explains what to do.
        while time.monotonic() < deadline:
            # Even a new system is checked, because after a restart of the agent this program may not have reconnected.
            if (admin := _try_once(settings, path)) and _is_running(settings, admin):
                return admin
            time.sleep(0.02)
    except (OSError, Error) as error:
        raise ActorSystemStartupFailure(f"cannot start the actor system: {error}") from None
    raise ActorSystemStartupFailure(f"the actor system with the port {key} does not respond. It has locked {path}")


def _try_once(settings: Settings, path: Path) -> str | None:
    claim = os.open(path, os.O_RDONLY | os.O_CREAT, 0o644)
    try:
        try:
            fcntl.flock(claim, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            admin = os.read(claim, _REPORT_BYTES).decode()
            return admin if admin.endswith(")") else None
        # A system deletes its file at its end, and a lock on a deleted file excludes no other process.
        return _start(settings, path, claim) if os.fstat(claim).st_nlink else None
    finally:
        os.close(claim)


def _is_running(settings: Settings, admin: str) -> bool:
    link = link_to(settings.agent)
    try:
        link.submit(link.call(admin, Hello())).result()
    except Failure:
        return False
    return True


def _start(settings: Settings, path: Path, claim: int) -> str:
    path.write_text("")
    reader, writer = os.pipe()

    def detach() -> None:
        os.setsid()
        os.close(reader)
        fork(lambda: _supervisor.run(settings, path, claim, writer))

    with open(reader, "rb", buffering=0) as reports:
        try:
            os.waitpid(fork(detach), 0)
        except ChildProcessError:
            pass  # The program reaps all its children itself.
        finally:
            os.close(writer)
        poller = select.poll()
        poller.register(reports, select.POLLIN)
        report = reports.read(_REPORT_BYTES).decode(errors="replace") if poller.poll(START_TIMEOUT * 1000) else ""
    if not report.startswith("(O|"):
        raise ActorSystemStartupFailure(f"cannot start the actor system: {report or 'its admin has not responded'}")
    return report

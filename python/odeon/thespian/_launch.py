"""Finds the running actor system of a port, or starts it.

A system holds a lock on a file beside the agent's socket, and the file contains the address of its admin.
"""

import fcntl
import os
import select
import threading
import time
import uuid
from contextlib import ExitStack, suppress
from pathlib import Path

from thespian.actors import ActorSystemStartupFailure

from .._errors import Error
from . import _supervisor
from ._limits import AGENT_LINGER, START_TIMEOUT
from ._link import link_to
from ._mailbox import call
from ._processes import fork
from ._protocol import Failure, Hello
from ._settings import Settings

_REPORT_BYTES = 4096


def find_or_start(settings: Settings, agent_use: ExitStack) -> str:
    """Returns the address of the admin."""
    key = uuid.uuid4().hex if settings.port is None else settings.port
    path = Path(f"{settings.agent.resolve()}.thespian-{key}")
    deadline = time.monotonic() + START_TIMEOUT
    try:
        if not settings.agent.exists():
            link_to(settings.agent)  # Its error explains what to do.
        while time.monotonic() < deadline:
            # Even a new system is checked, because after a restart of the agent this program may not have reconnected.
            if (admin := _try_once(settings, path, agent_use)) and _is_running(settings, admin):
                return admin
            time.sleep(0.02)
    except (OSError, Error) as error:
        raise ActorSystemStartupFailure(f"cannot start the actor system: {error}") from None
    raise ActorSystemStartupFailure(f"the actor system with the port {key} does not respond. It has locked {path}")


def _try_once(settings: Settings, path: Path, agent_use: ExitStack) -> str | None:
    claim = os.open(path, os.O_RDONLY | os.O_CREAT, 0o644)
    try:
        try:
            fcntl.flock(claim, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            admin = os.read(claim, _REPORT_BYTES).decode()
            return admin if admin.endswith(")") else None
        # A system deletes its file at its end, and a lock on a deleted file excludes no other process.
        return _start(settings, path, claim, agent_use) if os.fstat(claim).st_nlink else None
    finally:
        os.close(claim)


def _is_running(settings: Settings, admin: str) -> bool:
    link = link_to(settings.agent)
    try:
        call(link, admin, Hello())
    except Failure:
        return False
    return True


def _start(settings: Settings, path: Path, claim: int, agent_use: ExitStack) -> str:
    path.write_text("")
    reader, writer = os.pipe()

    def supervise() -> None:
        os.setsid()
        os.close(reader)
        _supervisor.run(settings, path, claim, writer)

    with open(reader, "rb", buffering=0) as reports:
        try:
            # It remains a child, because the main program of a container waits for its children.
            threading.Thread(target=_reap, args=(fork(supervise), agent_use.pop_all()), daemon=True).start()
        finally:
            os.close(writer)
        poller = select.poll()
        poller.register(reports, select.POLLIN)
        report = reports.read(_REPORT_BYTES).decode(errors="replace") if poller.poll(START_TIMEOUT * 1000) else ""
    if not report.startswith("(O|"):
        raise ActorSystemStartupFailure(f"cannot start the actor system: {report or 'its admin has not responded'}")
    return report


def _reap(supervisor: int, agent_use: ExitStack) -> None:
    with agent_use:
        with suppress(ChildProcessError):  # The program reaps all its children itself.
            os.waitpid(supervisor, 0)
        time.sleep(AGENT_LINGER)

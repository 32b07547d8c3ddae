"""Finds the host's agent, or starts a private one that runs for as long as an actor system uses it."""

import contextlib
import fcntl
import os
import shutil
import socket
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

from thespian.actors import ActorSystemStartupFailure

from .. import _native
from ._limits import FLUSH_TIMEOUT, START_TIMEOUT


def find_or_start(use: contextlib.ExitStack) -> Path:
    """Returns the agent's socket. A private agent runs at least until `use` is closed."""
    hosts = _native.System.default_socket().absolute()
    private = hosts.with_name("thespian") / "agent.sock"
    # A running private agent comes first, because it has the systems that earlier programs have started.
    if os.environ.get("ODEON_AGENT") or (is_listening(hosts) and not is_listening(private)):
        return hosts
    try:
        hosts.parent.mkdir(0o700, parents=True, exist_ok=True)
        private.parent.mkdir(0o700, exist_ok=True)
        # Forked processes inherit this lock, and `_agent_keeper` waits for all of them.
        use.callback(os.close, users := os.open(private.with_name("users.lock"), os.O_RDWR | os.O_CREAT, 0o600))
        fcntl.flock(users, fcntl.LOCK_SH)
        if not is_listening(private):
            _start(private)
    except OSError as error:
        advice = "Set XDG_STATE_HOME to a writable folder, or ODEON_AGENT to the socket of a running agent"
        raise ActorSystemStartupFailure(f"cannot start an agent in {private.parent}: {error}. {advice}") from None
    return private


def is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(str(path))
        except OSError:
            return False
    return True


def await_exit(path: Path) -> None:
    deadline = time.monotonic() + FLUSH_TIMEOUT
    while is_listening(path) and time.monotonic() < deadline:
        time.sleep(0.1)


def _start(path: Path) -> None:
    scripts = [sysconfig.get_path("scripts"), sysconfig.get_path("scripts", "posix_user"), *os.get_exec_path()]
    if (odeon := shutil.which("odeon", path=os.pathsep.join(scripts))) is None:
        raise ActorSystemStartupFailure("cannot start an agent, because the command `odeon` is not in PATH")
    keeper = [sys.executable, "-I", str(Path(__file__).with_name("_agent_keeper.py"))]
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("ODEON_", "NOTIFY_"))}
    command = [*keeper, os.path.abspath(odeon), str(path), str(START_TIMEOUT)]
    started = subprocess.run(command, capture_output=True, text=True, env=environment, start_new_session=True)
    if started.stdout.strip() != "ready":
        raise ActorSystemStartupFailure(f"cannot start an agent in {path.parent}: {started.stderr.strip()}")

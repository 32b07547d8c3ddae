"""The root process of an actor system, which forks and reaps the admin and the workers.

It has one thread, no connection to the agent, and runs none of the program's code. Every worker therefore starts as a
copy of the program at its call of `ActorSystem`, with the classes of `__main__` and the program's terminal.
"""

import atexit
import contextlib
import fcntl
import gc
import io
import os
import pickle
import select
import signal
import socket
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from . import _admin_process, _multiprocessing, _worker
from ._logging import Forwarder
from ._pool import CHANNEL_BYTES
from ._processes import fork, reset_signals, set_title
from ._settings import Settings
from ._shared import Shared

_PROGRAM_CHECK_MILLISECONDS = 500
_SIGNALS = (signal.SIGCHLD, signal.SIGTERM)


def run(settings: Settings, path: Path, claim: int, report: int) -> None:
    """`claim` has locked `path`. The admin writes its address or an error to `report`."""
    _leave_program()
    set_title("odeon.thespian supervisor", settings.port or "")
    try:
        _Supervisor(settings, claim).run(path, report)
    finally:
        path.unlink(missing_ok=True)
        fcntl.flock(claim, fcntl.LOCK_UN)


def _leave_program() -> None:
    # The collector would write to every inherited object, so that no memory stayed shared.
    gc.freeze()
    atexit._clear()
    _multiprocessing.leave_program()
    reset_signals()
    os.dup2(nothing := os.open(os.devnull, os.O_RDONLY), 0)
    if nothing != 0:
        os.close(nothing)
    if isinstance(sys.stdout, io.TextIOWrapper) and not sys.stdout.closed:
        sys.stdout.reconfigure(line_buffering=True, write_through=False)
    # A module may start the system while it is being imported. That import never finishes in this process, and an
    # actor's thread would wait for it.
    for module in list(sys.modules.values()):
        with contextlib.suppress(AttributeError):
            object.__getattribute__(module, "__spec__")._initializing = False


class _Supervisor:
    def __init__(self, settings: Settings, claim: int) -> None:
        self._settings, self._claim, self._shared = settings, claim, Shared()
        self._workers: dict[int, int] = {}
        """The number of each worker, by its process id."""
        self._channel, self._admins_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._channel.setblocking(True)
        self._signals, self._signals_writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(self._signals_writer)
        for number in _SIGNALS:
            signal.signal(number, lambda *_: None)

    def run(self, path: Path, report: int) -> None:
        admin = self._fork(partial(_admin_process.run, self._settings, self._shared, self._admins_end, path, report))
        self._admins_end.close()
        self._shared.admin_has_started()
        os.close(report)
        self._run_worker = partial(_worker.run, self._settings, self._shared, Forwarder(self._settings.log_defs))
        try:
            with contextlib.suppress(ConnectionError):
                self._serve(admin)
        finally:
            for pid in self._workers:
                os.kill(pid, signal.SIGKILL)
            with contextlib.suppress(ChildProcessError):
                while True:
                    self._check_admin(admin, *os.wait())

    def _check_admin(self, admin: int, pid: int, status: int) -> None:
        if pid == admin and os.WIFSIGNALED(status):
            text = f"the admin was killed by signal {os.WTERMSIG(status)}, so all actors of its system are killed too"
            print(f"odeon.thespian: {text}", file=sys.stderr)

    def _serve(self, admin: int) -> None:
        """Returns when the admin has exited."""
        poller, follows_program = select.poll(), self._settings.port is None
        poller.register(self._channel, select.POLLIN)
        poller.register(self._signals, select.POLLIN)
        while self._reap(admin):
            for descriptor, _ in poller.poll(_PROGRAM_CHECK_MILLISECONDS if follows_program else None):
                if descriptor == self._signals:
                    if signal.SIGTERM in os.read(self._signals, CHANNEL_BYTES):
                        os.kill(admin, signal.SIGTERM)
                elif request := self._channel.recv(CHANNEL_BYTES):
                    self._start_worker(*pickle.loads(request))
                else:
                    return
            if follows_program and not _is_running(self._settings.program_pid):
                os.kill(admin, signal.SIGTERM)

    def _reap(self, admin: int) -> bool:
        """Reports the workers that have exited, and returns whether the admin is running."""
        while (exited := os.waitpid(-1, os.WNOHANG))[0] not in (0, admin):
            pid, code = exited[0], os.waitstatus_to_exitcode(exited[1])
            cause = f"was killed by signal {-code}" if code < 0 else f"has exited with code {code}"
            self._channel.send(pickle.dumps((self._workers.pop(pid), code != 0, f"the worker process {pid} {cause}")))
        self._check_admin(admin, *exited)
        return exited[0] == 0

    def _start_worker(self, number: int, admin: str, logger: str) -> None:
        try:
            self._workers[self._fork(partial(self._run_worker, number, admin, logger))] = number
        except OSError as error:
            self._channel.send(pickle.dumps((number, True, f"cannot fork a worker process: {error}")))

    def _fork(self, main: Callable[[], None]) -> int:
        def child() -> None:
            signal.set_wakeup_fd(-1)
            for number in _SIGNALS:
                signal.signal(number, signal.SIG_DFL)
            self._channel.close()
            for descriptor in (self._claim, self._signals, self._signals_writer):
                os.close(descriptor)
            main()

        return fork(child)


def _is_running(pid: int) -> bool:
    """A zombie does not count, because its parent may be waiting for the end of the output that it shares with us."""
    try:
        return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2][:1] != b"Z"
    except OSError:
        return False

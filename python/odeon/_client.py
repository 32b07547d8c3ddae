"""Connects a program that runs no actors to the cluster."""

import atexit
import contextlib
import os
import socket
import stat
import sys
from collections.abc import Callable
from pathlib import Path

from . import _native, _stream
from ._errors import Unreachable
from ._system import System

_clients: dict[object, "_Client"] = {}
"""One client for each agent, so that calling `connect` for every request does not open more connections."""


class _Client(System):
    async def stop(self) -> None:
        forget(self)
        await super().stop()


def forget(system: System) -> None:
    """`connect` no longer returns this client, and the exit handlers do not stop it."""
    for agent in [agent for agent, client in _clients.items() if client is system]:
        del _clients[agent]


def _client(agent: object, make: Callable[[], _native.System]) -> System:
    _flush_in_multiprocessing()
    return _clients.get(agent) or _clients.setdefault(agent, _Client(make()))


def connect(path: str | os.PathLike[str] | None = None) -> System:
    """Returns a client of this host's agent, or of the agent with the socket `path`.

    It connects at its first use, and again after a fork or a restart of the agent. Any thread or event loop can use it.

    The client sends its remaining tells when the program exits. If the agent does not read them within 10 s, the
    program prints an error and exits with the code 1. After a `fork`, its references stay valid. Its inboxes and
    subscriptions stay with the parent, and so does everything that belongs to a worker.
    """
    agent = Path(_native.System.default_socket() if path is None else path).absolute()
    return _client(agent, lambda: _native.System.client(agent))


def connect_remote(addresses: str, token: str) -> System:
    """Returns a client for a machine without an agent. `addresses` lists hosts of the cluster, separated by commas."""
    return _client((addresses, token), lambda: _native.System.remote(addresses, token))


@atexit.register
def _flush() -> None:
    """Sends the tells that are still queued, and lets the program fail if it cannot."""
    _stream.close_all()
    has_failed = False
    while _clients:
        try:
            if (stopping := _clients.popitem()[1]._system.stop()) is not None:
                stopping.block()
        except Unreachable as error:
            print(f"odeon: {error}", file=sys.stderr, flush=True)
            has_failed = True
    if has_failed:
        _fail_at_exit()


def _fail_at_exit() -> None:
    if (multiprocessing := sys.modules.get("multiprocessing")) and multiprocessing.parent_process():
        # Such a child ends without the interpreter's cleanup.
        sys.stdout.flush()
        os._exit(1)
    _native.fail_at_exit()


def _flush_in_multiprocessing() -> None:
    """The children of `multiprocessing` run its finalizers at their exit, but not those of `atexit`."""
    if (util := sys.modules.get("multiprocessing.util")) and os.getpid() not in _finalized:
        _finalized.add(os.getpid())
        util.Finalize(None, _flush, exitpriority=0)
        # A child clears its finalizers when it starts.
        util.register_after_fork(_flush, lambda flush: util.Finalize(None, flush, exitpriority=0))


_finalized: set[int] = set()


def _peer_name(descriptor: int) -> str | None:
    was_blocking = os.get_blocking(descriptor)
    with socket.socket(fileno=os.dup(descriptor)) as copy:
        # Wrapping it applies `socket.setdefaulttimeout`, and the parent shares that flag.
        os.set_blocking(descriptor, was_blocking)
        peer = copy.getpeername()
    return os.path.basename(peer) if isinstance(peer, str) else None


def _after_fork() -> None:
    """Closes the parent's connections, because the agent would not notice the parent's exit while a child has them."""
    _flush_in_multiprocessing()
    names = {agent.name for agent in _clients if isinstance(agent, Path)}
    for descriptor in map(int, os.listdir("/proc/self/fd") if names else ()):
        with contextlib.suppress(OSError):
            if stat.S_ISSOCK(os.fstat(descriptor).st_mode) and _peer_name(descriptor) in names:
                os.close(descriptor)


os.register_at_fork(after_in_child=_after_fork)

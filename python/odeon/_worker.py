"""The main function of a program that runs actors."""

import asyncio
import contextlib
import io
import logging
import os
import signal
import sys
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from . import _asgi, _native
from ._actor import Actor, options_of
from ._errors import Error
from ._hosting import Capabilities, Hosting, native_types
from ._loop import wait
from ._message import package_of
from ._system import Key, System

Serve = Callable[[System], Awaitable[None]]

_SERVICE_GRACE_SECONDS = 2.0
_EXIT_INTERRUPTED = 130


@dataclass
class Program:
    name: str
    built: float
    types: list[_native.ActorType]
    listen: list[tuple[str, str]]
    capabilities: list[tuple[str, bool | float | str]]
    processes: int | None
    start: list[str]


def run(
    *actors: type[Actor],
    listen: Mapping[str, str] | None = None,
    serve: Serve | None = None,
    processes: int | None = None,
    capabilities: Capabilities | None = None,
    start: Iterable[tuple[type[Actor], Key]] = (),
) -> None:
    """Runs actors of these classes until the agent or a signal stops the program, or `serve` returns.

    The program is a worker if an agent has started it, and otherwise runs standalone in one process. An agent starts
    one process for each core, unless `processes` gives their number. `serve` runs in every process beside the actors,
    and takes the sockets that `listen` declares with `system.listener(name)`. With `start=[(Report, "daily")]`, that
    named actor starts with the worker and after each deployment.

    A standalone program keeps the states of durable actors in `.odeon/PROGRAM` in the working directory, unless
    `ODEON_DATA` names another folder.

    Ctrl-C or SIGTERM stops a standalone program gracefully. A second Ctrl-C exits at once with code 130.

    Under an agent, `print` and `logging` go to the agent's log. `odeon logs --actor NAME` shows that actor's
    tracebacks, and the records that you log with `extra={"actor": NAME}`.
    """
    if asyncio._get_running_loop() is not None:
        raise RuntimeError("`odeon.run` starts its own event loop. In async code, use `async with odeon.local()`")
    if processes is not None and processes < 1:
        raise ValueError(f"`processes` must be at least 1, not {processes}")
    start = list(start)
    if not all(isinstance(pair, tuple) and len(pair) == 2 and isinstance(pair[1], Key) for pair in start):
        raise TypeError('`start` takes pairs of a class and a key, as in `start=[(Report, "daily")]`')
    actors = (*actors, *(actor for actor, _ in start))
    types = native_types(actors)
    if listen:
        _asgi.preload()
    program = Program(
        name=package_of("__main__"),
        built=_last_change({"__main__", *(actor.__module__ for actor in actors)}),
        types=types,
        listen=list((listen or {}).items()),
        capabilities=list((capabilities or {}).items()),
        processes=processes,
        start=[f"{options_of(actor).stored_name}/{key}" for actor, key in start],
    )
    is_under_agent = _native.Worker.is_under_agent()
    _configure_output(is_under_agent)
    if failure := asyncio.run(_run(program, serve, is_under_agent)):
        raise SystemExit(f"{program.name}: {failure}")


def _last_change(modules: set[str]) -> float:
    files = [getattr(sys.modules.get(name), "__file__", None) for name in modules]
    return max((os.path.getmtime(file) for file in files if file and os.path.exists(file)), default=0)


async def _run(program: Program, serve: Serve | None, is_under_agent: bool) -> Error | None:
    """Returns the runtime's error, which needs no traceback. An exception of `serve` is raised."""
    hosting = Hosting()
    worker = _native.Worker(hosting.bell, hosting.token, program)
    service = None
    with _signals(worker, is_under_agent), contextlib.ExitStack() as stack:
        if (native := await wait(worker.started)) is not None:
            # A subprocess must not take itself for a worker.
            os.environ.pop("ODEON_WORKER_FD", None)
            system = System(native)
            stack.enter_context(hosting.running(system))
            service = asyncio.create_task(_serve(worker, serve, system)) if serve else None
        try:
            await wait(worker.ended)
        except Error as error:
            return error
        if service and (await asyncio.wait([service], timeout=_SERVICE_GRACE_SECONDS))[0] and (raised := await service):
            raise raised
    return None


async def _serve(worker: _native.Worker, serve: Serve, system: System) -> BaseException | None:
    if await wait(worker.may_serve):
        _asgi.GRACE_LEFT.set(system._system.grace_left)
        try:
            await serve(system)
        except (Exception, SystemExit) as error:
            # `sys.exit` would end the event loop before the actors have saved their states.
            return error
        finally:
            worker.served()
    return None


@contextlib.contextmanager
def _signals(worker: _native.Worker, is_under_agent: bool) -> Iterator[None]:
    """Plain handlers also work while the event loop is stuck, unlike those of asyncio."""
    is_stopping = False

    def stop(number: int, _: object) -> None:
        nonlocal is_stopping
        if number == signal.SIGINT and is_under_agent:
            return  # The agent gets Ctrl-C too, and coordinates the shutdown.
        if number == signal.SIGINT and is_stopping:
            os._exit(_EXIT_INTERRUPTED)
        is_stopping = True
        worker.stop()

    def restore() -> None:
        while before:
            signal.signal(*before.popitem())

    numbers = (signal.SIGINT, signal.SIGTERM) if threading.current_thread() is threading.main_thread() else ()
    before = {number: signal.signal(number, stop) for number in numbers}
    os.register_at_fork(after_in_child=restore)
    try:
        yield
    finally:
        restore()


class AgentFormatter(logging.Formatter):
    """Begins each line with the systemd-style level that the agent reads. The agent adds the time."""

    _PREFIXES = ((logging.ERROR, "<3>"), (logging.WARNING, "<4>"), (logging.INFO, "<6>"))

    def format(self, record: logging.LogRecord) -> str:
        prefix = next((prefix for level, prefix in self._PREFIXES if record.levelno >= level), "<7>")
        # `odeon logs --actor` selects single lines, so each line of a traceback needs the field.
        field = f" actor={actor}" if (actor := getattr(record, "actor", None)) else ""
        return "\n".join(prefix + line + field for line in super().format(record).split("\n"))


def _configure_output(is_under_agent: bool) -> None:
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    handler = logging.StreamHandler()
    if is_under_agent:
        handler.setFormatter(AgentFormatter("%(name)s: %(message)s"))
    # It does nothing if the program has configured logging itself.
    logging.basicConfig(
        level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s", handlers=[handler]
    )

"""A process that runs actors, each on its own thread."""

import atexit
import contextlib
import contextvars
import decimal
import functools
import pickle
import queue
import signal
import threading
from collections.abc import Callable
from typing import Any

from thespian.actors import ActorExitRequest, InvalidActorSpecification
from thespian.system.utilis import checkActorCapabilities, setProcName

from . import _classes
from ._actor_ref import Home
from ._link import link_to
from ._logging import Forwarder, current_actor
from ._mailbox import Mailbox
from ._processes import exit_now
from ._protocol import (
    CapabilitiesChanged,
    Created,
    DeadLetter,
    Failure,
    Pickled,
    Reason,
    Request,
    Shutdown,
    Source,
    Start,
    WorkerReady,
    control,
)
from ._runner import Runner
from ._settings import Settings


def run(settings: Settings, number: int, admin: str, logger: str) -> None:
    setProcName("odeon.thespian worker", settings.port or "")
    _Worker(settings, number, admin, logger).run()


class _Worker:
    def __init__(self, settings: Settings, number: int, admin: str, logger: str) -> None:
        self._link = link_to(settings.agent)
        self._home = Home(self._link, admin, number, settings.default_port)
        self._address, self._inbox = self._link.open_inbox()
        self._forwarder = Forwarder(self._link, logger, self._address, settings.log_defs)
        self._archive = b""
        self._programs_context = contextvars.copy_context()
        self._loading = threading.Lock()
        self._actors: set[str] = set()
        self._is_retiring = False
        self._offers_main_thread = settings.processes is None
        self._main_thread = queue.SimpleQueue[Callable[[], None] | None]()

    def run(self) -> None:
        self._forwarder.install()
        self._link.on_returned[None] = self._report_dead
        for number in (signal.SIGTERM, signal.SIGQUIT):
            signal.signal(number, lambda *_: self._link.loop.call_soon_threadsafe(self._terminate))
        for number in (signal.SIGINT, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
            signal.signal(number, lambda *_: None)
        # Without its agent or its admin, the system is over.
        vital = (self._link.submit(self._serve()), self._link.submit(self._link.exit_of(self._home.admin)))
        for task in vital:
            task.add_done_callback(lambda task: task.cancelled() or exit_now(1))
        while (work := self._main_thread.get()) is not None:
            work()
        # The threads and exit handlers of actors finish, as in a process of `multiprocessing`.
        threading._shutdown()  # type: ignore[attr-defined]
        atexit._run_exitfuncs()
        for task in vital:
            task.cancel()
        self._link.submit(self._link.close()).result()

    def _report_dead(self, letter: Pickled) -> None:
        self._link.post(control(self._home.admin, DeadLetter(letter.receiver, letter.body)))

    async def _serve(self) -> None:
        self._link.post(control(self._home.admin, WorkerReady(self._home.worker, self._address)))
        async for letter in self._inbox:
            match pickle.loads(letter.body):
                case Source(archive=archive):
                    self._archive = archive
                case Request(reply_to, Start() as start):
                    self._start(start, reply_to)
                case CapabilitiesChanged() as changed:
                    for actor in self._actors:
                        self._link.post(control(actor, changed))
                case Shutdown():
                    self._retire()

    def _terminate(self) -> None:
        for actor in self._actors:
            self._link.post(Pickled(actor, actor, pickle.dumps(ActorExitRequest())))
        self._retire()

    def _retire(self) -> None:
        self._is_retiring = True
        if not self._actors:
            self._main_thread.put(None)

    def _start(self, start: Start, reply_to: str) -> None:
        if self._is_retiring:
            return self._link.post(control(reply_to, Failure(Reason.GONE, "its worker process is exiting")))
        try:
            mailbox = Mailbox(self._link)
            work = functools.partial(self._programs_context.copy().run, self._run_actor, start, reply_to, mailbox)
            if self._offers_main_thread:
                self._offers_main_thread = False
                self._forwarder.default_actor = mailbox.address
                setProcName(start.create.cls.name.rpartition(".")[2], f"ActorAddr-{mailbox.address}")
                self._main_thread.put(work)
            else:
                threading.Thread(target=work, name=str(start.create.cls), daemon=False).start()
            self._actors.add(mailbox.address)
        except (OSError, RuntimeError) as error:
            self._link.post(control(reply_to, Failure(Reason.SYSTEM, f"cannot start another actor: {error}")))

    def _run_actor(self, start: Start, reply_to: str, mailbox: Mailbox) -> None:
        current_actor.set(mailbox.address)
        decimal.setcontext(decimal.getcontext().copy())
        try:
            cls, requirements = self._load(start)
            if _fits(cls, start.capabilities, requirements):
                self._link.post_soon(control(reply_to, Created(mailbox.address)))
                Runner(self._home, mailbox, start.create, requirements).run(cls, pickle.loads(start.capabilities))
            else:
                fit = [admin for admin, theirs in start.others.items() if _fits(cls, theirs, requirements)]
                self._link.post_soon(control(reply_to, fit))
        except Failure as failure:
            self._link.post_soon(control(reply_to, failure))
        finally:
            mailbox.close()
            self._link.loop.call_soon_threadsafe(self._ended, mailbox.address)

    def _load(self, start: Start) -> tuple[Any, Any]:
        create = start.create
        try:
            # Thespian's loader of sources is not thread-safe.
            with self._loading if create.digest else contextlib.nullcontext():
                return _classes.load(create.cls, create.digest, self._archive), pickle.loads(create.requirements)
        except ImportError as error:
            raise Failure(Reason.IMPORT, str(error)) from None
        except InvalidActorSpecification:
            raise Failure(Reason.SPECIFICATION, "give a class, or a string such as 'module.Class'") from None
        except AttributeError as error:
            advice = "Define the class at the top level of a module, before the ActorSystem starts. A system that is"
            advice += " still running from an earlier program has that program's classes until it is shut down"
            raise Failure(Reason.SPECIFICATION, f"{error}. {advice}") from None
        except BaseException as error:
            raise Failure(Reason.SPECIFICATION, repr(error)) from None

    def _ended(self, actor: str) -> None:
        self._actors.remove(actor)
        if self._is_retiring:
            self._retire()


def _fits(cls: Any, capabilities: bytes, requirements: Any) -> bool:
    try:
        return bool(checkActorCapabilities(cls, pickle.loads(capabilities), requirements))
    except Exception:
        return False  # The capabilities of another system can have classes that this one lacks.

"""A process that runs actors, each on its own thread."""

import atexit
import contextlib
import contextvars
import decimal
import functools
import os
import pickle
import queue
import signal
import threading
from collections.abc import Callable
from typing import Any

from thespian.actors import ActorExitRequest, InvalidActorSpecification
from thespian.system.utilis import checkActorCapabilities

from .. import _client
from .._errors import Unreachable
from . import _classes, _multiprocessing
from ._actor_ref import Home
from ._link import link_to
from ._logging import Forwarder, current_actor
from ._mailbox import Mailbox
from ._processes import exit_now, set_title
from ._protocol import (
    CapabilitiesChanged,
    CountHandled,
    Created,
    Failure,
    Hurry,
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
from ._shared import Shared

_EXIT_SIGNALS = (signal.SIGTERM, signal.SIGQUIT)
_IGNORED_SIGNALS = (signal.SIGINT, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)


def run(settings: Settings, shared: Shared, forwarder: Forwarder, number: int, admin: str, logger: str) -> None:
    set_title("odeon.thespian worker", settings.port or "")
    shared.worker_has_started()
    _multiprocessing.begin()
    try:
        link = link_to(settings.agent)
    except Unreachable:
        exit_now(1)  # The admin reports the loss of the agent once, and not for each spare worker.
    _Worker(Home(link, admin, number, settings.default_port), shared, forwarder, logger).run()


class _Worker:
    def __init__(self, home: Home, shared: Shared, forwarder: Forwarder, logger: str) -> None:
        self._link, self._home, self._shared, self._forwarder = home.link, home, shared, forwarder
        self._address, self._inbox = self._link.open_inbox()
        forwarder.connect(self._link, logger, self._address)
        self._archive = b""
        self._programs_context = contextvars.copy_context()
        self._loading = threading.Lock()
        self._actors: dict[str, Runner | None] = {}
        """An actor has no runner while its class is loaded."""
        self._is_retiring = False
        self._has_names = False
        self._main_thread: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()

    def run(self) -> None:
        self._link.on_returned[None] = functools.partial(self._link.report_dead, self._home.admin)
        for number in (*_EXIT_SIGNALS, *_IGNORED_SIGNALS):
            signal.signal(number, self._on_signal)
        os.register_at_fork(after_in_child=self._restore_signals)
        self._link.reactor.on_readable(self._shared.admin_exit, lambda: exit_now(1))
        self._link.reactor.when(self._inbox._raw.next(), self._serve)
        self._link.post(control(self._home.admin, WorkerReady(self._home.worker, self._address, os.getpid())))
        while (work := self._main_thread.get()) is not None:
            work()
        # The processes, threads and exit handlers of actors finish. They can still send and log.
        _client.forget(self._link.system)
        _multiprocessing.finish()
        threading._shutdown()  # type: ignore[attr-defined]
        atexit._run_exitfuncs()
        self._has_names = False
        self._link.close()

    def _on_signal(self, number: int, _: object) -> None:
        if number in _EXIT_SIGNALS:
            self._link.reactor.later(0, self._terminate)

    def _restore_signals(self) -> None:
        """The child of an actor has no reactor, and so could not be terminated."""
        for number in _EXIT_SIGNALS:
            if signal.getsignal(number) == self._on_signal:
                signal.signal(number, signal.SIG_DFL)

    def _serve(self, letter: Pickled | None) -> None:
        if letter is None:
            # The agent is gone. Its next incarnation can give the names away at once.
            return exit_now(1) if self._has_names else self._retire()
        self._link.reactor.when(self._inbox._raw.next(), self._serve)
        match pickle.loads(letter.body):
            case Source(archive=archive):
                self._archive = archive
            case Request(reply_to, Start() as start):
                self._start(start, reply_to)
            case Request(reply_to, CountHandled()):
                counts = [runner.count_handled() if runner else None for runner in self._actors.values()]
                self._link.post(control(reply_to, None if None in counts else sum(filter(None, counts))))
            case Hurry(actor) if runner := self._actors.get(actor):
                runner.is_hurried = True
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
            self._has_names |= start.create.alias is not None
            mailbox = Mailbox(self._link, self._shared.lease if start.create.alias else None)
            work = functools.partial(self._programs_context.copy().run, self._run_actor, start, reply_to, mailbox)
            if start.is_alone:
                self._forwarder.default_actor = start.create.alias or mailbox.address
                set_title(start.create.cls.name.rpartition(".")[2], f"ActorAddr-{mailbox.address}")
                self._main_thread.put(work)
            else:
                threading.Thread(target=work, name=str(start.create.cls), daemon=False).start()
            self._actors.setdefault(mailbox.address, None)
        except (OSError, RuntimeError) as error:
            self._link.post(control(reply_to, Failure(Reason.SYSTEM, f"cannot start another actor: {error}")))

    def _run_actor(self, start: Start, reply_to: str, mailbox: Mailbox) -> None:
        current_actor.set(start.create.alias or mailbox.address)
        decimal.setcontext(decimal.getcontext().copy())
        try:
            cls, requirements = self._load(start)
            if not start.is_trial and _fits(cls, start.capabilities, requirements):
                created = Created(mailbox.address, is_supervised=not start.create.origin, alias=start.create.alias)
                self._link.post(control(reply_to, created))
                runner = self._actors[mailbox.address] = Runner(self._home, mailbox, start.create, requirements)
                runner.run(cls, pickle.loads(start.capabilities))
            else:
                fit = [admin for admin, theirs in start.others.items() if _fits(cls, theirs, requirements)]
                self._link.post(control(reply_to, fit))
        except Failure as failure:
            self._link.post(control(reply_to, failure))
        finally:
            mailbox.close()
            self._link.reactor.later(0, functools.partial(self._ended, mailbox.address))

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
        del self._actors[actor]
        if self._is_retiring:
            self._retire()


def _fits(cls: Any, capabilities: bytes, requirements: Any) -> bool:
    try:
        return bool(checkActorCapabilities(cls, pickle.loads(capabilities), requirements))
    except Exception:
        return False  # The capabilities of another system can have classes that this one lacks.

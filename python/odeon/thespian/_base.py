"""The system base, which implements `ActorSystem` in a program."""

import contextlib
import dataclasses
import functools
import itertools
import os
import pickle
import sys
import threading
import time
from datetime import timedelta
from pathlib import Path
from typing import Any, ClassVar, NoReturn, Self

from thespian import actors
from thespian.system import isInternalActorSystemMessage

from .._errors import Error, Full, TooBig
from . import _agent, _classes, _launch, _locations
from ._limits import DRAIN_TIMEOUT, EFFECT_WAIT, FLUSH_TIMEOUT, SHUTDOWN_TIMEOUT, TELL_TIMEOUT
from ._link import link_to, log
from ._mailbox import Closed, Mailbox, call
from ._participant import UNPICKLING_ADVICE, Participant, seconds, text_of
from ._presence import presence_of
from ._protocol import Create, Failure, FindAdmin, Pickled, Reason, Shutdown, Unhandled, control
from ._settings import Settings

DEFAULT_PORTS = {"odeon": 1900, "multiprocTCPBase": 1900, "multiprocUDPBase": 1029, "multiprocQueueBase": 0}

_SYSTEM_GONE = "the actor system has shut down, or its agent has stopped. Call `shutdown`, and start a new ActorSystem"


class Endpoint(Participant):
    """A program's own address, from which it sends to actors and at which it gets their replies."""

    _validation_wait = EFFECT_WAIT

    def __init__(self, agent: Path, admin: str, default_port: int) -> None:
        super().__init__(default_port)
        self._agent, self._admin = agent, admin
        self._exiting: tuple[str, float] | None = None
        """The last actor that this endpoint has told to exit, and the time until which it waits for that."""
        self._pid = 0
        self._asks = itertools.count(1)
        self._open()

    def _open(self) -> Mailbox:
        """Gives the child of a fork its own address, as a preloading web server needs."""
        if self._pid != os.getpid():
            try:
                self._link = link_to(self._agent)
                self._mailbox = Mailbox(self._link)
                self._presence = presence_of(self._link, self._admin)
            except (Error, Failure) as error:
                raise actors.ActorSystemFailure(str(error)) from None
            self._link.on_returned[self._mailbox.address] = functools.partial(self._link.report_dead, self._admin)
            self._pid = os.getpid()
        return self._mailbox

    def _call(self, request: object) -> Any:
        self._open()
        try:
            return call(self._link, self._admin, request)
        except Failure as failure:
            raise _exception(failure, request) from None

    def newPrimaryActor(self, cls: Any, requirements: Any, name: Any, digest: str | None = None) -> actors.ActorAddress:
        create = Create(_classes.name_of(cls), pickle.dumps(requirements), name, digest)
        if name:
            self._await_exit()
        created = self._call(create)
        return actors.ActorAddress(created.alias or created.address)

    def _await_exit(self) -> None:
        """Thespian's requests take longer than an actor's exit, and programs rely on that order."""
        exiting, self._exiting = self._exiting, None
        if exiting and (remaining := exiting[1] - time.monotonic()) > 0:
            self._open()
            exited = threading.Event()
            unwatch = self._link.watch(exiting[0], lambda _: exited.set())
            exited.wait(remaining)
            unwatch()

    def tell(self, receiver: actors.ActorAddress, message: object, ask: int = 0) -> None:
        mailbox = self._open()
        letter = Pickled(mailbox.address, text_of(receiver), self._pickle(message), ask)
        if isinstance(message, actors.ActorExitRequest):
            self._exiting = letter.receiver, time.monotonic() + EFFECT_WAIT
        try:
            # As in Thespian, an ask after a shutdown returns `None`.
            if self._presence.is_gone and not (ask and self._presence.was_shut_down):
                raise Closed
            mailbox.send(letter, TELL_TIMEOUT)
        except Closed:
            raise actors.ActorSystemFailure(_SYSTEM_GONE) from None
        except Full:
            raise actors.ActorSystemRequestTimeout(f"{receiver} took no message for {TELL_TIMEOUT:.0f} s") from None
        except TooBig as error:
            raise actors.ActorSystemFailure(str(error)) from None

    def ask(self, receiver: actors.ActorAddress, message: object, timeout: timedelta | float | None) -> Any:
        self._await_exit()
        self.tell(receiver, message, ask := next(self._asks))
        return self.listen(timeout, ask)

    def listen(self, timeout: timedelta | float | None, ask: int = 0) -> Any:
        deadline = None if timeout is None else time.monotonic() + seconds(timeout)
        mailbox = self._open()
        try:
            while (letter := mailbox.receive(deadline)) is not None:
                try:
                    message = pickle.loads(letter.body)
                except Exception as error:
                    log.error("dropped a message from %s: %r. %s", letter.sender, error, UNPICKLING_ADVICE)
                    continue
                if letter.sender and not isInternalActorSystemMessage(message):
                    return message
                if isinstance(message, Unhandled) and message.ask == ask:
                    if message.error:
                        raise actors.ActorSystemFailure(message.error)
                    return None
        except Closed:
            raise actors.ActorSystemFailure(_SYSTEM_GONE) from None
        return None

    def external_clone(self) -> "Endpoint":
        return Endpoint(self._agent, self._admin, self._default_port)

    def exit_context(self) -> None:
        self._link.on_returned.pop(self._mailbox.address, None)
        self._mailbox.close()

    def shutdown(self) -> None:
        self._open()
        self._link.post(control(self._admin, Shutdown()))
        exited = threading.Event()
        unwatch = self._link.watch(self._admin, lambda _: exited.set())
        deadline = time.monotonic() + DRAIN_TIMEOUT + 2 * SHUTDOWN_TIMEOUT + 3 * FLUSH_TIMEOUT
        # Replies are discarded, because an actor that waits to send one cannot exit.
        with contextlib.suppress(Closed):
            while not exited.is_set() and time.monotonic() < deadline:
                self._mailbox.receive(time.monotonic() + 0.005)
        unwatch()
        self.exit_context()

    def __getstate__(self) -> NoReturn:
        raise TypeError("an ActorSystem cannot be pickled. Send the addresses of actors instead")

    # Thespian's shell and tests use these to reach an admin.

    @property
    def adminAddr(self) -> actors.ActorAddress:
        return actors.ActorAddress(self._admin)

    @property
    def transport(self) -> Self:
        return self

    def getAddressFromString(self, location: Any) -> actors.ActorAddress:
        return actors.ActorAddress(self._call(FindAdmin(_locations.parse(location, self._default_port))))


class SystemBase(Endpoint):
    """Connects to the system with this `Admin Port`, which it starts if necessary."""

    name: ClassVar[str]

    def __init__(self, system: actors.ActorSystem, logDefs: dict[str, Any] | None = None) -> None:
        capabilities, default_port = system.capabilities, DEFAULT_PORTS[self.name]
        capabilities |= {
            "Python Version": tuple(sys.version_info),
            "Thespian Generation": actors.ThespianGeneration,
            "Thespian Version": str(int(time.time() * 1000)),
            "Thespian ActorSystem Name": self.name,
            "Thespian ActorSystem Version": 2,
            "Thespian Watch Supported": True,
        }
        _check_capabilities(capabilities)
        port, leaders = None, []
        if default_port:
            if not (text := str(capabilities.get("Admin Port", default_port))).isdecimal():
                raise actors.ActorSystemStartupFailure(f"`Admin Port` must be a number, not {text!r}")
            port = int(text)
            given = capabilities.get("Convention Address.IPv4") or []
            leaders = [_locations.parse(one, default_port) for one in (given if isinstance(given, list) else [given])]
        with contextlib.ExitStack() as agent_use:
            agent, is_tcp = _agent.find_or_start(agent_use), default_port == DEFAULT_PORTS["multiprocTCPBase"]
            settings = Settings(agent, port, default_port, tuple(leaders), dict(capabilities), logDefs or None, is_tcp)
            try:
                admin = _launch.find_or_start(settings, agent_use)
            except actors.ActorSystemStartupFailure as failure:
                if "agent is stopping" in str(failure):
                    _agent.await_exit(agent)
                if _agent.is_listening(agent):
                    raise
                # An agent that is exiting still listens for a moment after it has disconnected its clients.
                agent = _agent.find_or_start(agent_use)
                admin = _launch.find_or_start(dataclasses.replace(settings, agent=agent), agent_use)
        super().__init__(agent, admin, default_port)


def _check_capabilities(capabilities: dict[Any, Any]) -> None:
    for name, value in capabilities.items():
        try:
            pickle.dumps((name, value))
        except Exception as error:
            raise actors.ActorSystemStartupFailure(f"the capability {name!r} cannot be pickled: {error}") from None


def _exception(failure: Failure, request: object) -> Any:
    match failure.reason, request:
        case Reason.UNFIT, Create(cls=cls):
            return actors.NoCompatibleSystemForActor(cls, failure.text)
        case Reason.IMPORT, Create(cls=cls):
            return ImportError(f"{cls}: {failure}")
        case Reason.SPECIFICATION, Create(cls=cls):
            return actors.InvalidActorSpecification(cls, failure.text)
        case Reason.SOURCE, Create(digest=digest):
            return actors.InvalidActorSourceHash(digest)
        case Reason.TIMEOUT, _:
            return actors.ActorSystemRequestTimeout(failure.text)
        case Reason.GONE, _:
            return actors.ActorSystemFailure(_SYSTEM_GONE)
    return actors.ActorSystemFailure(failure.text)

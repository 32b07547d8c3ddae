"""The `_myRef` of an actor, which implements the methods of Thespian's `Actor`. Any thread can call them."""

import asyncio
import concurrent.futures
import pickle
import threading
import time
import traceback
from collections import deque
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from thespian.actors import ActorAddress, ActorSystemFailure, ChildActorExited, PoisonMessage, WakeupMessage

from .._errors import Full
from . import _classes
from ._limits import ACTOR_SEND_TIMEOUT, EXIT_NOTICE_TIMEOUT
from ._link import Link, log
from ._mailbox import Mailbox
from ._participant import FailedChild, NeverCreated, Participant, seconds, text_of
from ._protocol import ChildExited, Create, Failure, Interrupt, Pickled, SetRole, Shutdown, control
from ._wakeups import Wakeups


@dataclass(frozen=True)
class Home:
    """The worker in which an actor runs."""

    link: Link
    admin: str
    worker: int
    default_port: int


class ActorRef(Participant):
    def __init__(self, home: Home, mailbox: Mailbox, create: Create) -> None:
        self._home, self._mailbox, self._create = home, mailbox, create
        self._default_port, self._thread = home.default_port, threading.get_ident()
        self.address, self.globalName = ActorAddress(mailbox.address), create.global_name
        self.is_exiting = False
        self._watching = threading.Lock()
        self.wakeups = Wakeups()
        self.notices: deque[tuple[object, ActorAddress]] = deque()
        """Messages for the actor that cannot be pickled, with their senders."""
        self.watches: dict[str, concurrent.futures.Future[None]] = {}
        """The actors that this one has created, and whose exit it has not been notified of."""
        self.children: set[str] = set()
        """Those of them that have no global name, and therefore exit with this actor."""

    def _call(self, request: object) -> Any:
        try:
            return self._home.link.submit(self._home.link.call(self._home.admin, request)).result()
        except Failure as failure:
            raise ActorSystemFailure(failure.text) from None

    def send_letter(self, letter: Pickled) -> None:
        try:
            self._mailbox.send(letter, ACTOR_SEND_TIMEOUT)
        except Full as error:
            self._home.link.loop.call_soon_threadsafe(self._home.link.undeliverable, letter, error)

    def tell_admin(self, message: object) -> None:
        self.send_letter(control(self._home.admin, message))

    def _wake(self) -> None:
        if threading.get_ident() != self._thread:
            self._home.link.post_soon(control(self._mailbox.address, Interrupt()))

    def _notify(self, message: object, sender: ActorAddress) -> None:
        self.notices.append((message, sender))
        self._wake()

    def _poison(self, message: object, details: str, sender: ActorAddress) -> None:
        if not isinstance(message, PoisonMessage):
            self._notify(PoisonMessage(message, details), sender)

    def actor_send(self, receiver: ActorAddress, message: object) -> None:
        try:
            if not isinstance(child := receiver.addressDetails, FailedChild):
                self.send_letter(Pickled(self._mailbox.address, text_of(receiver), pickle.dumps(message)))
            elif child.is_reported:
                raise NeverCreated
            else:
                self._poison(message, "Child Aborted", self.address)
        except NeverCreated:
            text = "%s: dropped a %s, because it refers to a child that could not be created"
            log.warning(text, self._create.cls, type(message).__name__)
        except Exception:
            log.exception("%s cannot send a %s to %s", self._create.cls, type(message).__name__, receiver)
            self._poison(message, traceback.format_exc(), receiver)

    def createActor(self, cls: Any, requirements: Any, name: Any, digest: str | None = None) -> ActorAddress:
        class_name, digest = _classes.name_of(cls), digest or self._create.digest
        create = Create(class_name, pickle.dumps(requirements), name, digest, self._mailbox.address, self._home.worker)
        if self.is_exiting:
            return ActorAddress(FailedChild())
        try:
            created = self._call(create)
        except ActorSystemFailure as error:
            log.error("%s cannot create %s: %s", self._create.cls, class_name, error)
            failed = ActorAddress(FailedChild())
            self._notify(ChildActorExited(failed), failed)
            return failed
        if not name:
            self.children.add(created.address)
        if created.is_new:
            with self._watching:
                self.watches[created.address] = self._home.link.submit(self._watch(created.address))
        return ActorAddress(created.address)

    def unwatch(self, child: str) -> bool:
        """Returns whether this is the first notice of the child's exit."""
        with self._watching:
            if watch := self.watches.pop(child, None):
                watch.cancel()
        return watch is not None

    async def _watch(self, child: str) -> None:
        """Reports the exit of a child whose process or host has died, because it cannot do that itself."""
        if await self._home.link.exit_of(child) in ("Stopped", "NotRunning"):
            await asyncio.sleep(EXIT_NOTICE_TIMEOUT)
        self._home.link.post(control(self._mailbox.address, ChildExited(child)))

    def wakeupAfter(self, period: timedelta | float, payload: object = None) -> None:
        delay = seconds(period)
        self.wakeups.add(time.monotonic() + delay, WakeupMessage(timedelta(seconds=delay), payload))
        self._wake()

    def handleDeadLetters(self, actor: ActorAddress, is_enabled: bool) -> None:
        self.tell_admin(SetRole("dead letters", text_of(actor), is_enabled))

    def registerSourceAuthority(self, actor: ActorAddress) -> None:
        self.tell_admin(SetRole("source authority", text_of(actor), True))

    def notifyOnSourceAvailability(self, actor: ActorAddress, is_enabled: bool) -> None:
        self.tell_admin(SetRole("source changes", text_of(actor), is_enabled))

    def notifyOnSystemRegistrationChanges(self, actor: ActorAddress, is_enabled: bool) -> None:
        self.tell_admin(SetRole("convention changes", text_of(actor), is_enabled))

    def actorSystemShutdown(self) -> None:
        self.tell_admin(Shutdown())

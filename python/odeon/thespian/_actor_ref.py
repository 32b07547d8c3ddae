"""The `_myRef` of an actor, which implements the methods of Thespian's `Actor`. Any thread can call them."""

import pickle
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from thespian.actors import ActorAddress, ActorSystemFailure, ChildActorExited, PoisonMessage, WakeupMessage

from .._errors import Full
from . import _classes
from ._limits import ACTOR_SEND_TIMEOUT, EXIT_NOTICE_TIMEOUT
from ._link import Link, log
from ._mailbox import Closed, Mailbox, call
from ._participant import FailedChild, NeverCreated, Participant, seconds, text_of
from ._protocol import ChildExited, Create, Created, Failure, Interrupt, Pickled, SetRole, Shutdown, control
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
        super().__init__(home.default_port)
        self._thread, self._sender = threading.get_ident(), create.alias or mailbox.address
        self.address, self.globalName = ActorAddress(self._sender), create.global_name
        self.aliases: dict[str, str] = {}
        """The aliases of the actors in `watches`."""
        self.is_exiting = False
        self._watching = threading.Lock()
        self.wakeups = Wakeups()
        self.notices: deque[tuple[object, ActorAddress]] = deque()
        """Messages for the actor that cannot be pickled, with their senders."""
        self.watches: dict[str, Callable[[], object]] = {}
        """The actors that this one has created, and whose exit it has not been notified of."""
        self.children: set[str] = set()
        """Those of them that have no global name, and therefore exit with this actor."""

    def _call(self, request: object) -> Any:
        if self._mailbox.lease:
            self._mailbox.lease.wait()
        try:
            return call(self._home.link, self._home.admin, request)
        except Failure as failure:
            raise ActorSystemFailure(failure.text) from None

    def send_letter(self, letter: Pickled) -> None:
        try:
            self._mailbox.send(letter, ACTOR_SEND_TIMEOUT)
        except Full as error:
            self._home.link.undeliverable(letter, error)
        except Closed:
            if letter.sender:
                log.warning(
                    "dropped a message from %s to %s, because the agent is gone", self._create.cls, letter.receiver
                )

    def _route(self, receiver: str) -> str:
        """A child bypasses its parent's alias, so that its messages arrive before the notice of its exit."""
        return (self._create.creator or receiver) if receiver == self._create.creators_alias else receiver

    def tell_admin(self, message: object) -> None:
        self.send_letter(control(self._home.admin, message))

    def _wake(self) -> None:
        if threading.get_ident() != self._thread:
            self._home.link.post(control(self._mailbox.address, Interrupt()))

    def _notify(self, message: object, sender: ActorAddress) -> None:
        self.notices.append((message, sender))
        self._wake()

    def _poison(self, message: object, details: str, sender: ActorAddress) -> None:
        if not isinstance(message, PoisonMessage):
            self._notify(PoisonMessage(message, details), sender)

    def actor_send(self, receiver: ActorAddress, message: object) -> None:
        try:
            if not isinstance(child := receiver.addressDetails, FailedChild):
                self.send_letter(Pickled(self._sender, self._route(text_of(receiver)), self._pickle(message)))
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
        create = Create(
            class_name,
            pickle.dumps(requirements),
            name,
            digest,
            self._mailbox.address,
            self._home.worker,
            creators_alias=None if name else self._create.alias,
        )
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
                if created.alias:
                    self.aliases[created.address] = created.alias
                self.watches[created.address] = self._watch(created)
        return ActorAddress(created.alias or created.address)

    def unwatch(self, child: str) -> bool:
        """Returns whether this is the first notice of the child's exit."""
        with self._watching:
            if cancel := self.watches.pop(child, None):
                cancel()
        return cancel is not None

    def _watch(self, child: Created) -> Callable[[], object]:
        """Reports the exit of a child whose process or host has died, because it cannot do that itself."""
        link, own = self._home.link, self._mailbox.address

        def exited(cause: str) -> None:
            delay = EXIT_NOTICE_TIMEOUT if cause in ("Stopped", "NotRunning") else 0
            link.reactor.later(delay, lambda: link.post(control(own, ChildExited(child.address))))

        # On another thread, the actor may have discarded the admin's notice already.
        is_covered = child.is_supervised and threading.get_ident() == self._thread
        return (lambda: None) if is_covered else link.watch(child.address, exited)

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

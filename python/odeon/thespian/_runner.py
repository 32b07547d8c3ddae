"""The message loop of one actor, with Thespian's rules for retries, children and exits."""

import copy
import logging
import pickle
import select
import time
import traceback
from datetime import timedelta
from typing import Any

from thespian import actors
from thespian.actors import ActorAddress, ActorExitRequest, ChildActorExited, PoisonMessage
from thespian.system.timing import ExpirationTimer
from thespian.system.utilis import checkActorCapabilities, withPossibleInitArgs

from ._actor_ref import ActorRef, Home
from ._mailbox import Closed, Mailbox
from ._participant import UNPICKLING_ADVICE, FailedChild
from ._protocol import CapabilitiesChanged, ChildExited, Create, DeadLetter, Pickled, Unhandled, control

_FAILED = object()


class Runner:
    def __init__(self, home: Home, mailbox: Mailbox, create: Create, requirements: Any) -> None:
        self._home, self._mailbox, self._create, self._requirements = home, mailbox, create, requirements
        self._ref = ActorRef(home, mailbox, create)
        self._log = logging.getLogger(str(create.cls))
        self._actor: Any = None
        self._watched: dict[int, Any] = {}
        """The files of the last `ThespianWatch`, by descriptor."""

    def run(self, cls: Any, capabilities: dict[Any, Any]) -> None:
        try:
            self._actor = withPossibleInitArgs(capabilities=capabilities, requirements=self._requirements).create(cls)
            self._actor._myRef = self._ref
            while not self._ref.is_exiting or self._ref.children:
                self._turn()
        except (SystemExit, Closed):
            self._begin_exit(is_recursive=True)
        except BaseException:
            failure = "could not be constructed" if self._actor is None else "has crashed"
            self._log.exception("%s at %s %s", self._create.cls, self._ref.address, failure)
            self._begin_exit(is_recursive=True)
        self._finish()

    def _turn(self) -> None:
        """Serves every source of messages once, so that none of them can starve the others."""
        ref = self._ref
        due = ref.wakeups.next_due()
        if (letter := self._mailbox.receive(0 if ref.notices else due, self._watched)) is not None:
            self._open(letter)
        if ref.notices:
            for _ in range(len(ref.notices)):
                self._deliver_notice(*ref.notices.popleft())
        if due is not None:
            for wakeup in ref.wakeups.take_due(time.monotonic()):
                self._deliver(wakeup, ref.address)
        if self._watched and (ready := self._readable_files()):
            self._deliver(actors.WatchMessage(ready), ref.address)

    def _open(self, letter: Pickled) -> None:
        try:
            message = pickle.loads(letter.body)
        except Exception as error:
            if letter.ask:
                text = f"{self._create.cls} cannot unpickle the message: {error!r}. {UNPICKLING_ADVICE}"
                self._ref.send_letter(control(letter.sender, Unhandled(letter.ask, text)))
            return self._log.error("dropped a message from %s: %r. %s", letter.sender, error, UNPICKLING_ADVICE)
        if not letter.sender:
            self._control(message)
        elif isinstance(message, actors.Thespian_StatusReq):
            self._ref.actor_send(ActorAddress(letter.sender), self._status())
        elif not self._deliver(message, ActorAddress(letter.sender)):
            self._report_dead(letter)

    def _report_dead(self, letter: Pickled) -> None:
        self._ref.tell_admin(DeadLetter(letter.receiver, letter.body))
        if letter.ask:
            self._ref.send_letter(control(letter.sender, Unhandled(letter.ask)))

    def _control(self, message: object) -> None:
        match message:
            case ChildExited(child) if self._ref.unwatch(child):
                if child not in self._ref.children:
                    # Its global name has to be free, because this actor may react by creating it again.
                    self._ref.tell_admin(message)
                self._deliver(ChildActorExited(ActorAddress(child)), ActorAddress(child))
                self._ref.children.discard(child)
            case CapabilitiesChanged(capabilities) if not self._ref.is_exiting:
                if not checkActorCapabilities(self._actor, pickle.loads(capabilities), self._requirements):
                    self._deliver(ActorExitRequest(), self._ref.address)
            case DeadLetter() if self._ref.is_exiting:
                self._pass_to_next_handler(message)
            case DeadLetter(receiver, body):
                try:
                    dead = pickle.loads(body)
                except Exception as error:
                    return self._log.error("dropped a dead letter for %s: %r. %s", receiver, error, UNPICKLING_ADVICE)
                if not isinstance(dead, actors.DeadEnvelope | ChildActorExited):
                    self._deliver(actors.DeadEnvelope(ActorAddress(receiver), dead), ActorAddress(self._home.admin))

    def _pass_to_next_handler(self, letter: DeadLetter) -> None:
        self._ref.handleDeadLetters(self._ref.address, False)
        self._ref.tell_admin(letter)

    def _deliver_notice(self, message: object, sender: ActorAddress) -> None:
        if isinstance(sender.addressDetails, FailedChild):
            sender.addressDetails.is_reported = True
        self._deliver(message, sender)

    def _deliver(self, message: Any, sender: ActorAddress) -> bool:
        """Returns `False` if the actor takes no such messages any longer."""
        if self._ref.is_exiting and not (
            self._ref.children and isinstance(message, ActorExitRequest | ChildActorExited)
        ):
            return False
        try:
            result = self._actor.receiveMessage(message, sender)
        except Exception:
            self._log.warning("%s failed to handle a %s", self._ref.address, type(message).__name__, exc_info=True)
            result = _FAILED
        if isinstance(message, ActorExitRequest):
            self._begin_exit(message.isRecursive)
        elif result is _FAILED:
            result = self._retry(message, sender)
        if result is not None or self._watched:
            files = result.filenos if isinstance(result, actors.ThespianWatch) and not self._ref.is_exiting else ()
            self._watched = {file if isinstance(file, int) else file.fileno(): file for file in files}
        return True

    def _retry(self, message: object, sender: ActorAddress) -> object:
        try:
            return self._actor.receiveMessage(copy.deepcopy(message), sender)
        except Exception:
            self._log.exception("%s failed again, so the %s is poison", self._ref.address, type(message).__name__)
            if not isinstance(message, PoisonMessage):
                self._ref.actor_send(sender, PoisonMessage(message, traceback.format_exc()))
        return None

    def _readable_files(self) -> list[Any]:
        poller = select.poll()
        for descriptor in self._watched:
            poller.register(descriptor, select.POLLIN)
        ready = []
        for descriptor, events in poller.poll(0):
            if events & select.POLLNVAL:
                self._log.warning("%s watches the closed file descriptor %d", self._ref.address, descriptor)
                del self._watched[descriptor]
            else:
                ready.append(self._watched[descriptor])
        return ready

    def _status(self) -> object:
        ref, create, admin = self._ref, self._create, self._home.admin
        parent = ActorAddress(admin if create.global_name else create.creator or admin)
        status = actors.Thespian_ActorStatus(
            ref.address, create.cls, ActorAddress(admin), parent, create.digest, ref.is_exiting or None
        )
        status.childActors = [ActorAddress(child) for child in sorted(ref.children)]
        delays = [timedelta(seconds=due - time.monotonic()) for due in ref.wakeups.times()]
        status.pendingWakeups = [(ref.address, ExpirationTimer(delay)) for delay in delays]
        return status

    def _begin_exit(self, is_recursive: bool) -> None:
        if self._ref.is_exiting:
            return
        self._ref.is_exiting = True
        if not is_recursive:
            self._ref.children.clear()
        for child in list(self._ref.children):
            self._ref.actor_send(ActorAddress(child), ActorExitRequest())

    def _finish(self) -> None:
        for watch in list(self._ref.watches.values()):
            watch.cancel()
        self._ref.tell_admin(ChildExited(self._mailbox.address))
        if self._create.creator:
            self._ref.send_letter(control(self._create.creator, ChildExited(self._mailbox.address)))
        self._mailbox.stop()
        for letter in self._mailbox:
            if letter.sender:
                self._report_dead(letter)
            elif isinstance(message := pickle.loads(letter.body), DeadLetter):
                self._pass_to_next_handler(message)

"""The message loop of one actor, with Thespian's rules for retries, children and exits."""

import copy
import dataclasses
import logging
import pickle
import select
import time
import traceback
from collections import deque
from datetime import timedelta
from typing import Any

from thespian import actors
from thespian.actors import ActorAddress, ActorExitRequest, ChildActorExited, PoisonMessage
from thespian.system.timing import ExpirationTimer
from thespian.system.utilis import checkActorCapabilities

from ._actor_ref import ActorRef, Home
from ._addresses import target_of
from ._classes import construct
from ._limits import REPORTED_TEXT
from ._mailbox import Closed, Mailbox
from ._meter import Meter
from ._participant import UNPICKLING_ADVICE, FailedChild
from ._protocol import (
    CapabilitiesChanged,
    ChildExited,
    Create,
    DeadLetter,
    ExitFailed,
    Pickled,
    Skipped,
    Unhandled,
    control,
    dead_letter_reports,
    take_part,
)

_FAILED = object()
_SKIPPED_AT_ONCE = 256


class Runner:
    def __init__(self, home: Home, mailbox: Mailbox, create: Create, requirements: Any) -> None:
        self._home, self._mailbox, self._create, self._requirements = home, mailbox, create, requirements
        self._ref = ActorRef(home, mailbox, create)
        self._meter = Meter(home.link, home.admin, mailbox, create)
        self._received = self._skipped = 0
        self._for_successor = deque[Pickled]()
        """The skipped messages that the admin does not have yet."""
        self.is_hurried = False
        self._log = logging.getLogger(str(create.cls))
        self._label = target_of(create.alias) if create.alias else str(self._ref.address)
        self._actor: Any = None
        self._watched: dict[int, Any] = {}
        """The files of the last `ThespianWatch`, by descriptor."""

    def run(self, cls: Any, capabilities: dict[Any, Any]) -> None:
        try:
            self._begin("__init__")
            self._actor = construct(cls, capabilities, self._requirements)
            self._actor._myRef, self._meter.running = self._ref, None
            self._serve()
        except SystemExit:
            self._begin_exit(is_recursive=True)
        except BaseException:
            failure = "could not be constructed" if self._actor is None else "has crashed"
            self._log.exception("%s at %s %s", self._create.cls, self._label, failure)
            self._begin_exit(is_recursive=True)
        self._finish()

    def count_handled(self) -> int | None:
        """Returns `None` while the actor has work. Wakeups do not count, because they may never end."""
        return None if self._meter.running or self._mailbox.waiting() else self._received

    def _begin(self, handler: str) -> None:
        if self._for_successor:
            self._hand_over_skipped()
        self._meter.begin(handler)
        if self._mailbox.lease is not None:
            self._mailbox.lease.wait()

    def _serve(self) -> None:
        try:
            while not self._ref.is_exiting or self._ref.children:
                self._turn()
        except Closed:
            # An operator has stopped the actor, or the agent has crashed. A name may already have its next holder then.
            if not self._ref.is_exiting and self._mailbox.lease is None:
                self._deliver(ActorExitRequest(), self._ref.address)
            self._begin_exit(is_recursive=True)

    def _turn(self) -> None:
        """Serves every source of messages once, so that none of them can starve the others."""
        ref = self._ref
        due = None if self.is_hurried else ref.wakeups.next_due()
        if (letter := self._mailbox.receive(0 if ref.notices else due, self._watched)) is not None:
            self._received += 1
            self._open(letter)
            if self._for_successor and (len(self._for_successor) >= _SKIPPED_AT_ONCE or not self._mailbox.waiting()):
                self._hand_over_skipped()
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
        elif self.is_hurried and not isinstance(message, ActorExitRequest):
            self._skip(letter)
        elif not self._deliver(message, ActorAddress(letter.sender)):
            self._report_dead(letter)

    def _skip(self, letter: Pickled) -> None:
        self._skipped += 1
        if self._create.alias:
            self._for_successor.append(dataclasses.replace(letter, receiver=self._create.alias))
        else:
            self._report_dead(letter)

    def _hand_over_skipped(self) -> None:
        """It sends many at once, because the actor has only a few seconds to reach its `ActorExitRequest`."""
        while self._for_successor:
            self._ref.tell_admin(Skipped(take_part(self._for_successor)))

    def _log_unfinished_work(self) -> None:
        if self._skipped:
            fate = "go to the next instance of its name, if there is one" if self._create.alias else "are dead letters"
            self._log.warning(
                "the actor has skipped %d messages in order to exit in time. They %s", self._skipped, fate
            )
        troupe = getattr(self._actor, "__dict__", {}).get("_troupe_mgr")
        if dropped := len(getattr(troupe, "_pending_work", ())):
            self._log.warning("the troupe has exited, and has dropped the %d messages in its queue", dropped)

    def _report_dead(self, letter: Pickled) -> None:
        for report in dead_letter_reports(self._home.admin, letter):
            self._ref.send_letter(report)

    def _control(self, message: object) -> None:
        match message:
            case ChildExited(child) if self._ref.unwatch(child):
                if child not in self._ref.children:
                    # Its global name has to be free, because this actor may react by creating it again.
                    self._ref.tell_admin(message)
                address = ActorAddress(self._ref.aliases.pop(child, child))
                self._deliver(ChildActorExited(address), address)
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
            result = self._handle(message, sender)
        except Exception:
            self._log.warning("%s failed to handle a %s", self._label, type(message).__name__, exc_info=True)
            result = _FAILED
        if isinstance(message, ActorExitRequest):
            self._begin_exit(message.isRecursive)
        elif result is _FAILED:
            result = self._retry(message, sender)
        if result is not None or self._watched:
            files = result.filenos if isinstance(result, actors.ThespianWatch) and not self._ref.is_exiting else ()
            self._watched = {file if isinstance(file, int) else file.fileno(): file for file in files}
        return True

    def _handle(self, message: object, sender: ActorAddress) -> Any:
        self._begin(handler := type(message).__name__)
        try:
            return self._actor.receiveMessage(message, sender)
        except Exception as error:
            self._meter.fail(handler, cause := traceback.format_exception_only(error)[-1].strip())
            if isinstance(message, ActorExitRequest) and self._create.global_name:
                name = self._label if self._create.alias else repr(self._create.global_name)
                why = f"{name} failed to handle its ActorExitRequest: {cause}"
                self._ref.tell_admin(ExitFailed(self._create, why[:REPORTED_TEXT]))
            raise
        finally:
            self._meter.end(handler)

    def _retry(self, message: object, sender: ActorAddress) -> object:
        try:
            return self._handle(copy.deepcopy(message), sender)
        except Exception:
            self._log.exception("%s failed again, so the %s is poison", self._label, type(message).__name__)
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
        # Later, a troupe also queues the work that its exiting members have finished.
        self._log_unfinished_work()
        if not is_recursive:
            self._ref.children.clear()
        for child in list(self._ref.children):
            self._ref.actor_send(ActorAddress(child), ActorExitRequest())

    def _finish(self) -> None:
        self._meter.running = None
        self._home.link.reactor.later(0, self._meter.report)
        for child in list(self._ref.watches):
            self._ref.unwatch(child)
        if self._create.creator:
            self._ref.send_letter(control(self._create.creator, ChildExited(self._mailbox.address)))
        self._ref.tell_admin(ChildExited(self._mailbox.address))
        self._mailbox.stop()
        for letter in self._mailbox:
            if letter.sender:
                self._report_dead(letter)
            elif isinstance(message := pickle.loads(letter.body), DeadLetter):
                self._pass_to_next_handler(message)

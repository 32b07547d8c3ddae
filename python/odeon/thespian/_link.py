"""A process's connection to the agent, with the background thread that serves it."""

import logging
import os
import pickle
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from .. import _native
from .._client import connect
from .._errors import Error, Full
from .._events import Returned
from .._live import Inbox
from .._loop import block
from .._reference import Ref
from .._system import System
from ._addresses import is_alias, odeon_address, target_of
from ._limits import FLUSH_TIMEOUT, OUTBOX_BYTES, REQUEST_TIMEOUT, RETURNED_MAX
from ._protocol import Failure, Pickled, Reason, Request, control, dead_letter_reports
from ._reactor import Reactor

_RETRY_SECONDS = 0.005
_REFS_KEPT = 1 << 14

log = logging.getLogger("odeon.thespian")


@dataclass
class _Outbox:
    letters: deque[Pickled] = field(default_factory=deque)
    memory: int = 0
    dropped: int = 0
    next_warning: float = 0


class Link:
    """Any thread can use it."""

    def __init__(self, system: System) -> None:
        self.system = system
        self._refs: dict[str, Ref[Any]] = {}
        self.on_returned: dict[str | None, Callable[[Pickled], None]] = {}
        """Takes the undeliverable messages of a sender. The entry `None` is for all other senders."""
        self._outboxes: dict[str, _Outbox] = {}
        self._posting = threading.Lock()
        self.is_busy_with_returns = False
        """Senders wait meanwhile, because a dead receiver can return messages faster than they are passed on."""
        self._returns, self._missed = self.system._system.returned(RETURNED_MAX), 0
        self.reactor = Reactor()
        self.reactor.when(self._returns.next(), self._read_returns)

    def ref(self, address: str) -> Ref[Any]:
        if (known := self._refs.get(address)) is None:
            if len(self._refs) >= _REFS_KEPT:
                self._refs.clear()
            known = self._refs[address] = self._parse(address)
        return known

    def _parse(self, address: str) -> Ref[Any]:
        if is_alias(address):
            # A message must not create the name again after its actor has exited.
            return Ref(self.system._system.named(target_of(address), False))
        return self.system.reference(odeon_address(address))

    def open_inbox(self) -> tuple[str, Inbox[Pickled]]:
        inbox = self.system.inbox(Pickled)
        return f"(O|{socket.gethostname()}:{inbox.ref.address})", inbox

    def watch(self, address: str, callback: Callable[[str], object]) -> Callable[[], object]:
        """Passes the kind of the cause to the callback when an inbox has closed. Returns a function that cancels it."""
        return self.reactor.when(self.system._system.watch(self.ref(address)._raw), lambda cause: callback(cause[0]))

    def post(self, letter: Pickled) -> None:
        """Sends without waiting. The letters for a slow receiver are queued in order."""
        with self._posting:
            if (outbox := self._outboxes.get(letter.receiver)) is None:
                if self._try_send(letter):
                    return
                outbox = self._outboxes[letter.receiver] = _Outbox()
                self.reactor.later(_RETRY_SECONDS, partial(self._drain, letter.receiver, outbox))
            if outbox.memory < OUTBOX_BYTES:
                outbox.letters.append(letter)
                outbox.memory += letter.memory()
            else:
                outbox.dropped += 1

    def has_queued(self, receiver: str) -> bool:
        return receiver in self._outboxes

    def _try_send(self, letter: Pickled) -> bool:
        try:
            self.ref(letter.receiver).try_tell(letter)
        except Full:
            return False
        except Error as error:
            self.undeliverable(letter, error)
        return True

    def _drain(self, receiver: str, outbox: _Outbox) -> None:
        with self._posting:
            while outbox.letters and self._try_send(outbox.letters[0]):
                outbox.memory -= outbox.letters.popleft().memory()
            if outbox.letters:
                self.reactor.later(_RETRY_SECONDS, partial(self._drain, receiver, outbox))
            else:
                del self._outboxes[receiver]
            if not outbox.dropped or (outbox.letters and time.monotonic() < outbox.next_warning):
                return
            dropped, outbox.dropped, outbox.next_warning = outbox.dropped, 0, time.monotonic() + FLUSH_TIMEOUT
        log.error("dropped %d notifications for %s, because it is too slow", dropped, receiver)

    def _read_returns(self, back: _native.Returned | None) -> None:
        if back is None:
            return
        self._returned(Returned(back))
        back = self._returns.try_next()
        self.is_busy_with_returns = back is not None
        if back is None:
            self.reactor.when(self._returns.missed(), self._count_missed)
        else:
            self.reactor.later(0, partial(self._read_returns, back))

    def _count_missed(self, missed: int) -> None:
        self.reactor.when(self._returns.next(), self._read_returns)
        if missed > self._missed:
            log.error("dropped %d dead letters, because too many came at once", missed - self._missed)
            self._missed = missed

    def _returned(self, back: Returned) -> None:
        try:
            if (letter := back.message(Pickled)) is not None:
                self._report(letter, back.error)
            else:
                log.warning("%d messages for %s may not have been handled: %s", back.count, back.to.address, back.error)
        except Exception:
            log.exception("cannot read a message that was returned from %s", back.to.address)

    def undeliverable(self, letter: Pickled, error: Error) -> None:
        self.reactor.later(0, partial(self._report, letter, error))

    def _report(self, letter: Pickled, error: Error) -> None:
        is_gone = error.kind in ("no_such_actor", "actor_stopped", "worker_lost", "host_lost")
        if letter.sender:
            if not is_gone:
                log.warning("a message from %s to %s is a dead letter: %s", letter.sender, letter.receiver, error)
            if report := self.on_returned.get(letter.sender) or self.on_returned.get(None):
                report(letter)
        elif isinstance(request := pickle.loads(letter.body), Request):
            reason = Reason.GONE if is_gone or error.kind == "unreachable" else Reason.SYSTEM
            self.post(control(request.reply_to, Failure(reason, str(error))))

    def report_dead(self, admin: str, letter: Pickled) -> None:
        for report in dead_letter_reports(admin, letter):
            self.post(report)

    def close(self) -> None:
        """Sends the queued letters and disconnects."""
        deadline = time.monotonic() + FLUSH_TIMEOUT
        while (self._outboxes or self.is_busy_with_returns) and time.monotonic() < deadline:
            time.sleep(_RETRY_SECONDS)
        block(self.system.stop())


def timed_out(receiver: str) -> Failure:
    return Failure(Reason.TIMEOUT, f"{receiver} has not replied within {REQUEST_TIMEOUT:.0f} s")


def reply_in(letter: Pickled | None, receiver: str) -> Any:
    if letter is None:
        raise Failure(Reason.GONE, f"the process of {receiver} has exited, or its agent has stopped")
    if isinstance(reply := pickle.loads(letter.body), Failure):
        raise reply
    return reply


_links: dict[tuple[int, Path], Link] = {}
"""A child keeps its parent's links without using them, because closing them would affect the parent."""
_locks: dict[int, threading.Lock] = {}


def link_to(agent: Path) -> Link:
    with _locks.setdefault(pid := os.getpid(), threading.Lock()):
        return _links.get((pid, agent)) or _links.setdefault((pid, agent), Link(connect(agent)))

"""An inbox that a thread reads and sends from by blocking."""

import contextlib
import select
import threading
import time
from collections import deque
from collections.abc import Collection, Iterator
from typing import Any

from .. import _native
from .._errors import Error, Full, TooBig, Unreachable
from .._message import TYPES
from ._lease import Lease
from ._limits import BACKLOG_BYTES, QUICK_REPLY, REQUEST_TIMEOUT
from ._link import Link, reply_in, timed_out
from ._protocol import Failure, Pickled, Reason, Request, control

_FIRST_PAUSE, _LONGEST_PAUSE = 0.0005, 0.02
_LONGEST_POLL = 3600.0
_PICKLED = TYPES[Pickled]


class Closed(Exception):
    """The inbox was stopped, or the process has lost its agent."""


class Mailbox:
    def __init__(self, link: Link, lease: Lease | None = None) -> None:
        self._link, self.lease = link, lease
        self._bell = _native.Doorbell()
        self.address, self._inbox = link.open_inbox()
        self._poller = select.poll()
        self._poller.register(self._bell, select.POLLIN)
        self._reading = threading.Lock()
        self._backlog: deque[Pickled] = deque()
        self._backlog_memory = 0

    def receive(self, deadline: float | None, descriptors: Collection[int] = ()) -> Pickled | None:
        """Returns the next letter. Returns `None` at the deadline, or when one of the descriptors is readable."""
        while not (self._reading.acquire(False) or self._reading.acquire(timeout=_remaining(deadline))):
            if not _remaining(deadline):
                return None
        try:
            if self._backlog:
                self._backlog_memory -= self._backlog[0].memory()
                return self._backlog.popleft()
            while (letter := self._take()) is None and self._wait(deadline, descriptors):
                pass
            return letter
        finally:
            self._reading.release()

    def _take(self) -> Pickled | None:
        if (result := self._inbox._raw.poll(self._bell)) is None:
            return None
        letter: Pickled | None = result[0]
        if letter is None:
            raise Closed
        return letter

    def _wait(self, deadline: float | None, descriptors: Collection[int]) -> bool:
        """Returns whether to check the inbox again."""
        if not (remaining := _remaining(deadline)):
            return False
        for descriptor in descriptors:
            self._poller.register(descriptor, select.POLLIN)
        ready = self._poller.poll(remaining * 1000)
        for descriptor in descriptors:
            self._poller.unregister(descriptor)
        self._bell.take()
        return not descriptors or not any(descriptor in descriptors for descriptor, _ in ready)

    def send(self, letter: Pickled, timeout: float) -> None:
        """See `send`. The receiver may be waiting for this mailbox in turn, so it is emptied in the meantime."""
        while self._link.is_busy_with_returns:
            time.sleep(_FIRST_PAUSE)
        send(self._link, letter, timeout, self)

    def buffer_incoming(self) -> None:
        if self._reading.acquire(False):
            try:
                while self._backlog_memory < BACKLOG_BYTES and (letter := self._take()) is not None:
                    self._backlog.append(letter)
                    self._backlog_memory += letter.memory()
            except Closed:
                pass
            finally:
                self._reading.release()

    def waiting(self) -> int:
        return len(self._backlog) + self._inbox._raw.waiting()

    def stop(self) -> None:
        """Refuses new letters. `receive` raises `Closed` after those that were accepted."""
        self._inbox.ref.stop()

    def close(self) -> None:
        self._inbox.close()

    def __iter__(self) -> Iterator[Pickled]:
        with contextlib.suppress(Closed):
            while (letter := self.receive(None)) is not None:
                yield letter


def send(link: Link, letter: Pickled, timeout: float, own: Mailbox | None = None) -> None:
    """Waits while the receiver is behind. Raises `Full` after the timeout, `TooBig`, or `Closed` without an agent."""
    receiver, pause, deadline = link.ref(letter.receiver)._raw, _FIRST_PAUSE, None
    while True:
        if own is not None and own.lease is not None:
            own.lease.wait()
        try:
            return receiver.try_tell(_PICKLED, letter)
        except Full:
            deadline = deadline or time.monotonic() + timeout
            if time.monotonic() >= deadline:
                raise
        except TooBig:
            raise
        except Unreachable:
            raise Closed from None
        except Error as error:
            link.undeliverable(letter, error)
            return
        if own is not None:
            own.buffer_incoming()
        time.sleep(pause)
        pause = min(pause * 2, _LONGEST_PAUSE)


def call(link: Link, receiver: str, message: object) -> Any:
    """Does the same as `AsyncLink.call`, but blocks this thread."""
    replies, began, unwatch = Mailbox(link), time.monotonic(), None
    try:
        send(link, control(receiver, Request(replies.address, message)), REQUEST_TIMEOUT)
        if (letter := replies.receive(began + QUICK_REPLY)) is None:
            unwatch = link.watch(receiver, lambda _: replies.stop())
            if (letter := replies.receive(began + REQUEST_TIMEOUT)) is None:
                raise timed_out(receiver)
    except Closed:
        letter = None
    except (Full, TooBig) as error:
        raise Failure(Reason.SYSTEM, str(error)) from None
    finally:
        if unwatch:
            unwatch()
        replies.close()
    return reply_in(letter, receiver)


def _remaining(deadline: float | None) -> float:
    return _LONGEST_POLL if deadline is None else max(0.0, min(deadline - time.monotonic(), _LONGEST_POLL))

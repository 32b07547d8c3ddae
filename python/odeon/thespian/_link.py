"""A process's connection to the agent, with the background thread that serves it."""

import asyncio
import concurrent.futures
import contextlib
import functools
import logging
import os
import pickle
import socket
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

from .. import _native
from .._client import connect
from .._errors import Error, Full
from .._events import Returned
from .._live import Inbox
from .._loop import wait
from .._reference import Ref
from ._limits import FLUSH_TIMEOUT, OUTBOX_BYTES, REQUEST_TIMEOUT, RETURNED_MAX
from ._protocol import Failure, Pickled, Reason, Request, control

T = TypeVar("T")

log = logging.getLogger("odeon.thespian")

_QUICK_REPLY_SECONDS = 0.1


@dataclass
class _Outbox:
    letters: deque[Pickled] = field(default_factory=deque)
    memory: int = 0
    dropped: int = 0


class Link:
    """`post`, `spawn` and the coroutines belong to the thread of `loop`. Any thread can call the other methods."""

    def __init__(self, agent: Path) -> None:
        self.system = connect(agent)
        self.ref = functools.lru_cache(1 << 14)(self._ref)
        self.on_returned: dict[str | None, Callable[[Pickled], None]] = {}
        """Takes the undeliverable messages of a sender. The entry `None` is for all other senders."""
        self._outboxes: dict[str, _Outbox] = {}
        self._tasks: set[asyncio.Task[Any]] = set()
        self.is_busy_with_returns = False
        """Senders wait meanwhile, because a dead receiver can return messages faster than they are passed on."""
        returns = self.system._system.returned(RETURNED_MAX)
        self.loop = asyncio.SelectorEventLoop()
        threading.Thread(target=self.loop.run_forever, name="odeon-thespian", daemon=True).start()
        self.submit(self._read_returns(returns))

    def _ref(self, address: str) -> Ref[Any]:
        return self.system.reference(address.partition(":")[2][:-1])

    def open_inbox(self) -> tuple[str, Inbox[Pickled]]:
        inbox = self.system.inbox(Pickled)
        return f"(O|{socket.gethostname()}:{inbox.ref.address})", inbox

    def submit(self, work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        return asyncio.run_coroutine_threadsafe(work, self.loop)

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        self._tasks.add(task := self.loop.create_task(work))
        task.add_done_callback(self._tasks.discard)
        return task

    async def exit_of(self, address: str) -> str:
        """Waits until an inbox has closed, and returns the kind of the cause."""
        return (await self.system.watch(self.ref(address))).cause.kind

    def post(self, letter: Pickled) -> None:
        """Sends without waiting. The letters for a slow receiver are queued in order."""
        if (outbox := self._outboxes.get(letter.receiver)) is None:
            try:
                return self.ref(letter.receiver).try_tell(letter)
            except Full:
                outbox = self._outboxes[letter.receiver] = _Outbox()
                self.spawn(self._drain(letter.receiver, outbox))
            except Error as error:
                return self.undeliverable(letter, error)
        if outbox.memory < OUTBOX_BYTES:
            outbox.letters.append(letter)
            outbox.memory += letter.memory()
        else:
            outbox.dropped += 1

    def post_soon(self, letter: Pickled) -> None:
        self.loop.call_soon_threadsafe(self.post, letter)

    async def _drain(self, receiver: str, outbox: _Outbox) -> None:
        while outbox.letters:
            try:
                await self.ref(receiver).tell(outbox.letters[0])
            except Full:
                continue
            except Error as error:
                self.undeliverable(outbox.letters[0], error)
            finally:
                if outbox.dropped:
                    log.error("dropped %d notifications for %s, because it is too slow", outbox.dropped, receiver)
                    outbox.dropped = 0
            outbox.memory -= outbox.letters.popleft().memory()
        del self._outboxes[receiver]

    async def call(self, receiver: str, message: object, *, has_timeout: bool = True) -> Any:
        """Sends a request and returns its reply. Raises `Failure`."""
        address, inbox = self.open_inbox()
        # Most replies come at once, and need no watch.
        watch = self.spawn(self._close_at_exit(receiver, inbox))
        try:
            self.post(control(receiver, Request(address, message)))
            async with asyncio.timeout(REQUEST_TIMEOUT if has_timeout else None):
                letter = await inbox.next()
        except TimeoutError:
            raise Failure(Reason.TIMEOUT, f"{receiver} has not replied within {REQUEST_TIMEOUT:.0f} s") from None
        finally:
            watch.cancel()
            inbox.close()
        if letter is None:
            raise Failure(Reason.GONE, f"the process of {receiver} has exited, or its agent has stopped")
        if isinstance(reply := pickle.loads(letter.body), Failure):
            raise reply
        return reply

    async def _close_at_exit(self, receiver: str, inbox: Inbox[Pickled]) -> None:
        await asyncio.sleep(_QUICK_REPLY_SECONDS)
        await self.exit_of(receiver)
        inbox.ref.stop()

    async def _read_returns(self, returns: _native.Returns) -> None:
        reported = 0
        while (back := await wait(returns.next())) is not None:
            while back is not None:
                self._returned(Returned(back))
                back = returns.try_next()
                self.is_busy_with_returns = back is not None
                await asyncio.sleep(0)
            if (missed := await wait(returns.missed())) > reported:
                log.error("dropped %d dead letters, because too many came at once", missed - reported)
                reported = missed

    def _returned(self, back: Returned) -> None:
        try:
            if (letter := back.message(Pickled)) is not None:
                self.undeliverable(letter, back.error)
            else:
                log.warning("%d messages for %s may not have been handled: %s", back.count, back.to.address, back.error)
        except Exception:
            log.exception("cannot read a message that was returned from %s", back.to.address)

    def undeliverable(self, letter: Pickled, error: Error) -> None:
        is_gone = error.kind in ("no_such_actor", "actor_stopped", "worker_lost", "host_lost")
        if letter.sender:
            if not is_gone:
                log.warning("a message from %s to %s is a dead letter: %s", letter.sender, letter.receiver, error)
            if report := self.on_returned.get(letter.sender) or self.on_returned.get(None):
                report(letter)
        elif isinstance(request := pickle.loads(letter.body), Request):
            reason = Reason.GONE if is_gone or error.kind == "unreachable" else Reason.SYSTEM
            self.post(control(request.reply_to, Failure(reason, str(error))))

    async def close(self) -> None:
        """Sends the queued letters and disconnects."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FLUSH_TIMEOUT):
                while self._outboxes or self.is_busy_with_returns:
                    await asyncio.sleep(0.01)
        await self.system.stop()


_links: dict[tuple[int, Path], Link] = {}
"""A child keeps its parent's links without using them, because closing their event loops would affect the parent."""
_locks: dict[int, threading.Lock] = {}


def link_to(agent: Path) -> Link:
    with _locks.setdefault(pid := os.getpid(), threading.Lock()):
        return _links.get((pid, agent)) or _links.setdefault((pid, agent), Link(agent))

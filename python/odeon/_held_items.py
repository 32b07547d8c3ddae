"""Holds the items of a durable actor's stream until the changes before them are saved.

Each save serializes the whole state, so the items that a generator yields without awaiting share one. The wait for that
save begins with the first of them. It thus fails if they have seen the changes of a handler that is then undone.
"""

import asyncio
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from . import _tasks

_ITEMS_MAX = 1024
_BYTES_MAX = 64 << 10
_SECONDS_MAX = 0.005
"""A generator that does not await pauses for a save after this long, and so does each slow item."""

Saved = Callable[[], Awaitable[object]]
"""Waits for a save that was requested earlier."""


@dataclass
class Batch:
    saved: Saved
    items: list[bytes] = field(default_factory=list)


class HeldItems:
    def __init__(self, request_save: Callable[[], Saved], send: Callable[[Batch], Awaitable[None]]) -> None:
        self._request_save = request_save
        self._send = send
        self._batches = deque[Batch]()
        self._open: Batch | None = None
        """The batch of the generator's current step."""
        self._count = 0
        self._bytes = 0
        self._sent_at = -math.inf
        self._sender: asyncio.Task[None] | None = None

    async def add(self, item: bytes) -> None:
        """The item is sent when the generator next awaits, or when enough items are held."""
        (self._open or self._open_batch()).items.append(item)
        self._count += 1
        self._bytes += len(item)
        is_full = self._count >= _ITEMS_MAX or self._bytes >= _BYTES_MAX
        if is_full or time.monotonic() - self._sent_at >= _SECONDS_MAX:
            await self.flush()

    async def flush(self) -> None:
        if self._sender:
            await self._sender

    def discard(self) -> None:
        if self._sender:
            self._sender.cancel()

    def _open_batch(self) -> Batch:
        self._open = batch = Batch(self._request_save())
        self._batches.append(batch)
        # It runs before the generator's next step, which cannot have been scheduled yet.
        asyncio.get_running_loop().call_soon(self._close_batch)
        if self._sender is None or self._sender.done():
            # It touches no field, so its steps need not count as changes of the actor.
            self._sender = _tasks.detach(self._send_all())
        return batch

    def _close_batch(self) -> None:
        self._open = None

    async def _send_all(self) -> None:
        while self._batches:
            batch = self._batches.popleft()
            await self._send(batch)
            self._count -= len(batch.items)
            self._bytes -= sum(map(len, batch.items))
            self._sent_at = time.monotonic()

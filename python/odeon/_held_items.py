"""Holds the items of a durable actor's stream until the changes before them are saved.

Each save serializes the whole state, so the items that a generator yields in quick succession share one.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable

_ITEMS_MAX = 1024
_BYTES_MAX = 64 << 10
_SECONDS_MAX = 0.005
"""A generator that does not await pauses for a save after this long, and so does each slow item."""


class HeldItems:
    def __init__(self, save_and_send: Callable[[list[bytes]], Awaitable[None]]) -> None:
        self._save_and_send = save_and_send
        self._items: list[bytes] = []
        self._bytes = 0
        self._sent_at = -math.inf
        self._sender: asyncio.Task[None] | None = None

    async def add(self, item: bytes) -> None:
        """The item is sent when the generator next awaits, or when enough items are held."""
        if self._sender is None or self._sender.done():
            self._sender = asyncio.create_task(self._send_all())
        self._items.append(item)
        self._bytes += len(item)
        is_full = len(self._items) >= _ITEMS_MAX or self._bytes >= _BYTES_MAX
        if is_full or time.monotonic() - self._sent_at >= _SECONDS_MAX:
            await self.flush()

    async def flush(self) -> None:
        if self._sender:
            await self._sender

    def discard(self) -> None:
        if self._sender:
            self._sender.cancel()

    async def _send_all(self) -> None:
        while items := self._items:
            self._items = []
            self._bytes = 0
            await self._save_and_send(items)
            self._sent_at = time.monotonic()

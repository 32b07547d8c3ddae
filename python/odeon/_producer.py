"""Runs the generator of a streaming handler as a task of its actor."""

import asyncio
import contextlib
import functools
import inspect
import logging
from collections.abc import AsyncGenerator, AsyncIterable, Iterable
from typing import Any

from . import _native, _raised, _tasks
from ._actor import Actor, ActorOptions
from ._errors import Error
from ._held_items import Batch, HeldItems, Saved
from ._loop import begin, wait
from ._message import TYPES, Message
from ._methods import Method, is_async

_ITEMS_PER_TURN = 64
"""A generator that never awaits lets other tasks run after this many items."""
_INTERRUPTED = (
    "the generator was interrupted, for example by an `asyncio.timeout` that has expired during a `yield`. "
    "Keep `yield` outside such a block"
)


def streaming(handler: Method, options: ActorOptions) -> Method:
    """Returns an async handler that replies with a stream of the items that `handler` yields or returns."""
    reads = hasattr(handler, "_odeon_reads")
    if options.blocking and not (is_async(handler) or inspect.isasyncgenfunction(handler)):
        raise TypeError(
            f"{handler.__qualname__}: a stream runs on the event loop. Use `async def` and `asyncio.to_thread`"
        )

    @functools.wraps(handler)
    async def reply(actor: Actor, message: Message[Any]) -> object:
        from ._context import Forwarded  # That module defines classes, so the import is circular.

        items = handler(actor, message)
        items = await items if inspect.isawaitable(items) else items
        if isinstance(items, Forwarded):
            return items
        if isinstance(items, str | bytes) or not isinstance(items, Iterable | AsyncIterable):
            raise TypeError(f"{handler.__qualname__} has to yield its items, but it returned {type(items).__name__}")
        # Later handlers may change a collection that belongs to the state.
        items = list(items) if isinstance(items, list | dict | set) else items
        awaits_commits = options.durable and options.always and not reads
        return _Production(actor, type(message), items, awaits_commits, options.blocking).source

    return reply


async def _each(items: Any) -> AsyncGenerator[object, None]:
    try:
        if isinstance(items, AsyncIterable):
            async for item in items:
                yield item
        else:
            for item in items:
                yield item
    finally:
        if hasattr(items, "aclose"):
            await items.aclose()
        elif hasattr(items, "close"):
            items.close()


class _Production:
    def __init__(
        self, actor: Actor, message: type[Message[Any]], items: object, awaits_commits: bool, is_blocking: bool
    ) -> None:
        self._is_blocking = is_blocking
        self._context, self._message, self._awaits_commits = actor.ctx._raw, message, awaits_commits
        self._held = HeldItems(self._request_save, self._send_when_saved)
        self._task = task = actor.ctx.spawn(self._run(items))
        try:
            self.source, self._producer = TYPES.streams[message].native.produce(self._context)
        except BaseException:
            task.cancel()
            raise
        cancellation = self._producer.cancelled()
        self._watcher = _tasks.detach(wait(cancellation))
        self._watcher.add_done_callback(lambda _: task.cancel())
        task.add_done_callback(lambda _: self._close(cancellation))

    def _close(self, cancellation: "_native.Operation[object]") -> None:
        self._held.discard()
        self._watcher.cancel()
        cancellation.cancel()  # The watcher may not have started.
        self._producer.close()

    async def _run(self, items: object) -> None:
        failure = None
        try:
            async with contextlib.aclosing(_each(items)) as each:
                await self._send_all(each)
        except (Exception, SystemExit) as error:
            failure = self._report(error)
        except asyncio.CancelledError:
            if self._task.cancelling():
                raise
            return self._producer.end(self._report(RuntimeError(_INTERRUPTED)))
        await self._held.flush()
        try:
            await self._committed()
        except Error as error:
            failure = self._report_unsaved(error)
        self._producer.end(failure)

    def _report(self, error: BaseException) -> str:
        """Returns the text for the consumer."""
        declared = self._message._options.raises
        if not isinstance(error, declared):
            actor = self._context.label()
            logging.getLogger("odeon").error("%s: a stream failed", actor, exc_info=error, extra={"actor": actor})
        return _raised.text_of(error, declared)

    def _report_unsaved(self, error: Error) -> str:
        self._report(error)
        # The consumer's error begins with the actor anyway.
        return _raised.plain(str(error).split(f"{self._context.label()}: ", 1)[-1])

    async def _send_all(self, items: AsyncIterable[object]) -> None:
        count = 0
        async for item in items:
            encoded = self._producer.encode(item)
            if self._awaits_commits:
                await self._held.add(encoded)
                # The thread of a blocking actor can save it, or run a handler, between two items of one step.
                if self._is_blocking:
                    await self._held.flush()
                continue
            await self._send([encoded])
            if (count := count + 1) % _ITEMS_PER_TURN == 0:
                await asyncio.sleep(0)

    async def _send_when_saved(self, batch: Batch) -> None:
        try:
            await batch.saved()
        except Error as error:
            # The generator may be waiting for something else, so it would not notice.
            self._producer.end(self._report_unsaved(error))
            self._task.cancel()
            raise asyncio.CancelledError from error
        await self._send(batch.items)

    async def _send(self, items: list[bytes]) -> None:
        if not await wait(self._producer.send(items)):
            # Wait for the watcher, whose cancellation would otherwise interrupt the generator's cleanup.
            await asyncio.Future()

    async def _committed(self) -> None:
        if self._awaits_commits:
            await self._request_save()()

    def _request_save(self) -> Saved:
        return begin(self._context.committed(TYPES[self._message]))

"""The caller's end of a streaming reply."""

from collections import deque
from collections.abc import Iterator
from typing import Any, Generic, Self, TypeVar
from weakref import WeakSet

from . import _hints, _native, _raised
from ._description import Description, converted
from ._errors import Error, Handler
from ._loop import block, wait

T_co = TypeVar("T_co", covariant=True)


class StreamType:
    def __init__(self, hint: Any, where: str, raises: _raised.Declared) -> None:
        item = _hints.describe(hint, where)
        batch = Description("tuple", [Description("list", [item]), Description("bool")])
        self.native = _native.StreamType(_native.Codec(f"an item of {where}", item), _native.Codec(where, batch))
        self.description = converted(
            Description("stream", [item]),
            _native.Ref,
            lambda source: source,
            lambda source: Stream(self.native.consume(source), raises),
        )


class Stream(Generic[T_co]):
    """The reply to an `odeon.Message[odeon.Stream[T]]`. Read it with `async for`, or with `for` outside an event loop.

    The handler yields the items, or returns a generator or a collection. The limits and the errors are the same as in
    Rust. A stream that ends without an exception is complete. Closing the stream, dropping it or leaving its `with`
    block cancels the generator, whose `finally` blocks then run.

    The generator runs in an asyncio task of its actor, so other handlers can run at each `yield`. It can change `self`,
    but it cannot set reminders, deliver or start durable tasks. Its changes are not undone if it fails. In a durable
    actor, each item waits until the changes so far are saved, unless the handler has `@odeon.reads` or the class has
    `within`. Up to 1,024 items that are yielded without an `await` between them share one save.

    The stream fails if its generator yields while an `async` handler is running whose changes are then undone. It also
    fails if the state cannot be saved, and the log then has the cause. Do not yield within `asyncio.timeout`, because
    a timeout that expires at the `yield` cancels the stream.
    """

    def __init__(self, raw: _native.Consumer, raises: _raised.Declared) -> None:
        self._raw, self._raises = raw, raises
        self._items, self._is_reading = deque[T_co](), False
        _open.add(self)

    def close(self) -> None:
        """Cancels the producer, and discards the items that were not read."""
        self._items.clear()
        self._raw.close()

    async def _fetch(self) -> bool:
        """Waits until there is an item. Returns `False` at the end."""
        if self._is_reading:
            raise RuntimeError("another task is already reading this stream")
        self._is_reading = True
        try:
            while not self._items and (batch := await wait(self._raw.next())) is not None:
                self._items.extend(batch[0])
                if batch[1]:
                    self._raw.close()
        except Error as error:
            self._raw.close()
            raise (_raised.restored(error, self._raises) if isinstance(error, Handler) else error) from None
        finally:
            self._is_reading = False
        return bool(self._items)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T_co:
        if not self._items and not await self._fetch():
            raise StopAsyncIteration
        return self._items.popleft()

    def __iter__(self) -> Iterator[T_co]:
        while len(self._items) > 0 or block(self._fetch()):
            yield self._items.popleft()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


_open = WeakSet[Stream[Any]]()


def close_all() -> None:
    """Cancels the streams of a program that exits. Their producers would otherwise wait for a minute."""
    for stream in list(_open):
        stream.close()

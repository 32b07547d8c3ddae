"""References to actors."""

from typing import Any, Generic, Self, TypeVar

from . import _native, _raised
from ._description import SIMPLE, Description, converted
from ._durations import Duration, seconds
from ._errors import Handler
from ._json import from_json, to_json
from ._loop import block, wait
from ._message import TYPES, Message

A_co = TypeVar("A_co", covariant=True)
R = TypeVar("R")


class Ref(Generic[A_co]):
    """A reference to an actor or a troupe (pool) on any host. It can be part of a message or a state.

    A type checker infers the type of a reply from the message. Whether the actor handles the message is checked at run
    time.
    """

    __slots__ = ("_raw", "address")

    def __init__(self, raw: _native.Ref) -> None:
        self._raw = raw
        self.address = raw.address()
        """The text that `System.reference` and the command line accept."""

    @property
    def global_name(self) -> str | None:
        """The name, such as `shop.cart/7`, or `None` if the actor is anonymous."""
        return self._raw.global_name()

    @property
    def blocking(self) -> "BlockingRef":
        """`tell` and `ask` without `await`, as in `ref.blocking.ask(message)`.

        Use them on threads without an event loop, for example in scripts, WSGI servers and blocking actors. They also
        work in greenlets after gevent's `patch_all`. `odeon.block` does the same for any other method.
        """
        return BlockingRef(self)

    async def tell(self, message: Message[Any]) -> None:
        """Sends a message. If the receiver is behind, it waits up to 5 seconds and then raises `Full`.

        Without `await`, nothing is sent.
        """
        if (waiting := self._raw.tell(TYPES[type(message)], message)) is not None:
            await wait(waiting)

    def try_tell(self, message: Message[Any]) -> None:
        """Sends a message without waiting. Raises `Full` if the receiver is behind."""
        self._raw.try_tell(TYPES[type(message)], message)

    async def ask(
        self,
        message: Message[R],
        timeout: Duration | None = None,
        *,
        retry: bool = False,
        idempotency_key: str | None = None,
    ) -> R:
        """Sends a message and returns its reply. The default timeout is 5 seconds.

        `retry` repeats the ask after temporary errors while that is safe. With an `idempotency_key`, a durable actor
        handles the message at most once, and the ask is retried after any temporary error.
        """
        limit = None if timeout is None else seconds(timeout)
        try:
            reply: R = await wait(self._raw.ask(TYPES[type(message)], message, limit, retry, idempotency_key))
        except Handler as error:
            if not message._options.raises:
                raise
            raise _raised.restored(error, message._options.raises) from error.__cause__
        return reply

    def stop(self) -> None:
        """Stops the actor after the messages that are already in its mailbox."""
        self._raw.end(False)

    def kill(self) -> None:
        """Stops the actor at once. Its queued messages are returned, and `stopping` does not run."""
        self._raw.end(True)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Ref) and self.address == other.address

    def __hash__(self) -> int:
        return hash(self.address)

    def __deepcopy__(self, _: object) -> Self:
        return self

    @classmethod
    def __get_pydantic_core_schema__(cls, *_: object) -> dict[str, object]:
        parse = {"type": "no-info", "function": lambda address: from_json(cls, to_json(address))}
        in_json = {"type": "function-after", "function": parse, "schema": {"type": "str"}}
        return {"type": "json-or-python", "json_schema": in_json, "python_schema": {"type": "is-instance", "cls": cls}}

    @classmethod
    def __get_pydantic_json_schema__(cls, *_: object) -> dict[str, object]:
        return {"type": "string", "format": "actor address", "examples": ["odeon:name/example"]}

    def __repr__(self) -> str:
        return f"Ref({self.global_name or self.address})"


class BlockingRef:
    """See `Ref.blocking`."""

    __slots__ = ("_ref",)

    def __init__(self, ref: Ref[Any]) -> None:
        self._ref = ref

    def tell(self, message: Message[Any]) -> None:
        """See `Ref.tell`."""
        block(self._ref.tell(message))

    def ask(
        self,
        message: Message[R],
        timeout: Duration | None = None,
        *,
        retry: bool = False,
        idempotency_key: str | None = None,
    ) -> R:
        """See `Ref.ask`."""
        return block(self._ref.ask(message, timeout, retry=retry, idempotency_key=idempotency_key))


def optional(raw: _native.Ref | None) -> Ref[Any] | None:
    return None if raw is None else Ref(raw)


SIMPLE[Ref] = converted(Description("reference"), Ref, lambda ref: ref._raw, Ref)

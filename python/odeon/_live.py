"""Topics, inboxes and the members of troupes (pools)."""

from typing import Any, Generic, Self, TypeVar, cast

from . import _native
from ._errors import Error
from ._events import Missed
from ._loop import wait
from ._message import TYPES, Message
from ._reference import Ref

A = TypeVar("A")
M = TypeVar("M", bound=Message[Any])
T = TypeVar("T")


class Receiver(Generic[T]):
    """An async iterator over messages. It ends when it is closed, for example by `with`, or when the system stops."""

    def __init__(self, raw: _native.Receiver, topic: str = "") -> None:
        self._raw, self._topic = raw, topic

    async def next(self) -> T | None:
        """Waits for the next message. Returns `None` at the end."""
        item = await wait(self._raw.next())
        return cast("T | None", Missed(self._topic, item) if isinstance(item, int) else item)

    def close(self) -> None:
        """Stops receiving."""
        self._raw.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if (item := await self.next()) is None:
            raise StopAsyncIteration
        return item

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Inbox(Receiver[M]):
    """Receives messages in code that is not an actor: `with system.inbox(Posted) as inbox`."""

    def __init__(self, ref: _native.Ref, raw: _native.Receiver) -> None:
        super().__init__(raw)
        self.ref: Ref[Any] = Ref(ref)
        """The reference to pass to the senders."""


class Topic(Generic[M]):
    """Delivers each published message to all subscribers in the cluster. Its attribute `name` is the topic's name."""

    def __init__(self, system: _native.System, cls: type[M], name: str) -> None:
        self._system, self._type, self.name = system, TYPES[cls], name

    def publish(self, message: M) -> None:
        """Sends a message to the current subscribers. It never waits for them."""
        self._system.publish(self.name, self._type, message)

    async def subscribe(self) -> Receiver[M | Missed]:
        """Subscribes code that is not an actor. An actor uses `Context.subscribe`."""
        return Receiver(await wait(self._system.subscribe(self.name, self._type)), self.name)


class Members(Generic[A]):
    """The members of a troupe. Keep this object, because it caches their list for a second."""

    def __init__(self, troupe: Ref[A]) -> None:
        self._raw = troupe._raw.members()

    async def by_key(self, key: str | int) -> Ref[A]:
        """Returns the member that is responsible for a key, by consistent hashing."""
        return Ref(await wait(self._raw.by_key(str(key))))

    async def all(self) -> list[Ref[A]]:
        """Returns the current members."""
        return [Ref(member) for member in await wait(self._raw.all())]

    async def broadcast(self, message: Message[Any]) -> int:
        """Tells every member, and returns their number. If a tell fails, the other members still get the message."""
        members, errors = await self.all(), []
        for member in members:
            try:
                await member.tell(message)
            except Error as error:
                errors.append(error)
        if errors:
            raise errors[0]
        return len(members)

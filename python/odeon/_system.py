"""Finds, creates and lists actors."""

import socket
import sys
import warnings
from collections.abc import AsyncIterator, Coroutine
from datetime import UTC, datetime
from typing import Any, Literal, TypedDict, TypeVar, Unpack, overload
from uuid import UUID

from . import _native
from ._actor import Actor, Restart, Troupe, check_keywords, options_of, restart_policy
from ._definition import definition_of
from ._durations import Duration, seconds
from ._events import ExitCause, Returned, Terminated
from ._live import Inbox, Members, Topic
from ._loop import wait
from ._message import TYPES, Message
from ._reference import Ref, optional
from ._state import blanks

A = TypeVar("A", bound=Actor)
M = TypeVar("M", bound=Message[Any])

Key = str | int | UUID


class CreateOptions(TypedDict, total=False):
    """The keywords of `create`."""

    global_name: str
    requires: str
    on: str
    near: Ref[Any]
    spread: bool
    restart: Restart
    on_stop: Literal["free", "dormant"]
    troupe: Troupe
    wait_for_host: Duration


class Access:
    """The methods that `System` and `Context` share."""

    def __init__(self, system: _native.System, parent: _native.Context | None = None) -> None:
        self._system, self._parent = system, parent

    def _register(self, actor: type[Actor]) -> None:
        self._system.register(definition_of(actor).native)

    @property
    def host(self) -> str:
        """The name of this host."""
        return self._system.host()

    def now(self) -> datetime:
        """Returns the time. Prefer it to `datetime.now`, because it follows the clock of a test."""
        return datetime.fromtimestamp(self._system.now(), UTC)

    def _name(self, actor: type[Actor] | str, key: Key) -> str:
        if not isinstance(key, Key):
            raise TypeError(f"the key of an actor is a str, an int or a UUID, not {key!r}")
        if isinstance(actor, str):
            return f"{actor}/{key}"
        if not self._system.is_client():
            self._register(actor)
        return f"{options_of(actor).stored_name}/{key}"

    @overload
    def named(self, actor: type[A], key: Key) -> Ref[A]: ...
    @overload
    def named(self, actor: str, key: Key) -> Ref[Any]: ...
    def named(self, actor: type[Actor] | str, key: Key) -> Ref[Any]:
        """Returns the one actor of this type and key in the cluster. Its first message starts it.

        Give the type's name instead of a class to reach an actor that is written in Rust.

        A key is a `str`, an `int` or a `UUID`.
        """
        return Ref(self._system.named(self._name(actor, key), True))

    def existing(self, actor: type[A] | str, key: Key) -> Ref[A]:
        """Does the same as `named`, but a message never creates the actor."""
        return Ref(self._system.named(self._name(actor, key), False))

    async def find(self, actor: type[A] | str, key: Key) -> Ref[A] | None:
        """Returns the actor of this type and key, or `None` if it does not exist."""
        return optional(await wait(self._system.find(self._name(actor, key))))

    def reference(self, address: str) -> Ref[Any]:
        """Returns a reference for a `Ref.address` or a whole global name."""
        return Ref(self._system.reference(address))

    async def create(self, actor: type[A], *args: object, **options: Unpack[CreateOptions]) -> Ref[A]:
        """Creates an actor, and passes `args` to its `__init__`. An actor that `ctx` creates is a child.

        | option | meaning |
        |---|---|
        | `global_name` | Gives the actor a name that is unique in the cluster. |
        | `requires` | Places it on a host with these capabilities. |
        | `on` | Places it on the host of this name, and pins it there. |
        | `near` | Prefers the host of another actor. |
        | `spread` | With `True`, an anonymous actor may run in another process than its creator. |
        | `wait_for_host` | Waits this long for a host that fits. |
        | `restart`, `on_stop`, `troupe` | Replace the keywords of the class. |

        An anonymous actor runs in its creator's process by default, unless the creator is a client.
        """
        check_keywords(dict(options), CreateOptions)
        definition = definition_of(actor)
        settings = {
            **dict.fromkeys(CreateOptions.__annotations__),
            **options,
            "parent": self._parent,
            "near": options["near"]._raw if "near" in options else None,
            "spread": options.get("spread", False),
            "restart": restart_policy(options.get("restart")),
            "is_dormant_on_stop": options["on_stop"] == "dormant" if "on_stop" in options else None,
            "wait_for_host": seconds(options.get("wait_for_host", 0)),
        }
        return Ref(await wait(self._system.create(definition.native, definition.pack(args), settings)))

    def topic(self, message: type[M], name: str) -> Topic[M]:
        """Returns the topic of this name, for messages of one class."""
        return Topic(self._system, message, name)

    def members(self, troupe: Ref[A]) -> Members[A]:
        """Returns the members of a troupe (pool), for routing by key and broadcasting."""
        return Members(troupe)


def _is_current(cls: type) -> bool:
    return getattr(sys.modules.get(cls.__module__), cls.__qualname__, None) is cls


class System(Access):
    """A program's access to actors. It comes from `odeon.run`, `odeon.local` or `odeon.connect`."""

    _checks_every_read = False

    def __init__(self, system: _native.System) -> None:
        super().__init__(system)
        self._classes: dict[str, type[Actor]] = {}

    def _register(self, actor: type[Actor]) -> None:
        """Also notices a class that a notebook has defined again."""
        super()._register(actor)
        name = options_of(actor).stored_name
        known = self._classes.setdefault(name, actor)
        if (
            known is not actor
            and known.__qualname__ == actor.__qualname__
            and _is_current(actor)
            and not _is_current(known)
        ):
            self._system.fake(definition_of(known).native, definition_of(actor).native)
            self._classes[name] = actor
            warnings.warn(
                f"{actor.__name__} was defined again. New actors run the new code, but those that exist keep the "
                "old code until you restart the system",
                RuntimeWarning,
                stacklevel=4,
            )

    async def wake(self, actor: Ref[Any]) -> None:
        """Starts a named actor without a message, and waits until it has started."""
        await wait(self._system.wake(actor._raw))

    async def delete(self, actor: Ref[Any]) -> bool:
        """Deletes a named actor with its state and its reminders. Returns whether it existed."""
        return await wait(self._system.delete(actor._raw))

    async def keys(self, actor: type[Actor]) -> AsyncIterator[str]:
        """Yields the keys of all named actors of a type, including the dormant ones."""
        keys = self._system.keys(definition_of(actor).native)
        while (key := await wait(keys.next())) is not None:
            yield key

    async def states(self, actor: type[A]) -> AsyncIterator[tuple[str, A]]:
        """Yields the key of each saved actor of a type, and an object with its saved fields. It wakes none of them.

        Upgrades apply, but `__init__` and the hooks do not run. The object's tables cannot be read.
        """
        if (states := self._system.states(definition_of(actor).native)) is None:
            raise TypeError(f"{actor.__name__} is not durable, so it has no saved states")
        for copy in blanks(actor, self):
            if (key := await wait(states.next(copy))) is None:
                return
            yield key, copy

    def watch(self, actor: Ref[Any]) -> Coroutine[Any, Any, Terminated]:
        """Begins to watch an actor at once. Await the result for the actor's exit."""
        watch = self._system.watch(actor._raw)

        async def terminated() -> Terminated:
            return Terminated(actor, ExitCause(*await wait(watch)))

        return terminated()

    def inbox(self, message: type[M]) -> Inbox[M]:
        """Opens an inbox, through which code that is not an actor receives messages."""
        return Inbox(*self._system.inbox(TYPES[message]))

    def returned(self) -> AsyncIterator[Returned]:
        """Yields the tells that are returned from now on, and that no actor has sent."""
        returns = self._system.returned(None)

        async def messages() -> AsyncIterator[Returned]:
            while (back := await wait(returns.next())) is not None:
                yield Returned(back)

        return messages()

    def listener(self, name: str) -> socket.socket:
        """Takes a socket that `odeon.run(listen=...)` has declared. All processes of the worker share it."""
        if (descriptor := self._system.take_listener(name)) is None:
            raise KeyError(f"there is no socket {name!r}. Declare it in `odeon.run(listen=...)`, and take it only once")
        listener = socket.socket(fileno=descriptor)
        listener.setblocking(False)
        return listener

    async def stopping(self) -> None:
        """Waits until the service should finish, because the worker stops or a new version has taken over."""
        await wait(self._system.stopping())

    async def stop(self) -> None:
        """Stops the actors of this process. A client sends its remaining messages and disconnects.

        Raises `Unreachable` if messages are queued, and the agent exits or does not read them within 10 s.
        """
        if (stopping := self._system.stop()) is not None:
            await wait(stopping)

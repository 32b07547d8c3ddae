"""The notifications that the runtime sends to actors."""

from dataclasses import dataclass, field
from typing import Any, TypeVar

from . import _native
from ._description import SIMPLE, Description, converted
from ._hints import u32, u64
from ._message import TYPES, Message
from ._reference import Ref

M = TypeVar("M", bound=Message[Any])


@dataclass(frozen=True)
class ExitCause:
    """Why an actor has exited."""

    kind: str
    """For example `Stopped`, `Killed`, `Panicked` (an exception under `on_error="crash"`) or `HostLost`."""
    text: str
    """The cause in words. `str(cause)` returns it too."""
    _encoded: bytes = field(repr=False)

    def __str__(self) -> str:
        return self.text


SIMPLE[ExitCause] = converted(
    Description("exit cause"), ExitCause, lambda cause: cause._encoded, lambda parts: ExitCause(*parts)
)


@dataclass(frozen=True)
class ChildExited:
    """The argument of the hook `child_exited`."""

    child: Ref[Any]
    """The child that has exited."""
    cause: ExitCause
    """Why it has exited."""


class Returned:
    """A tell or a delivery that has not been handled successfully. It is the argument of the hook `returned`."""

    def __init__(self, raw: _native.Returned) -> None:
        to, error, may_have_run, count = raw.parts()
        error.may_have_run = may_have_run
        self._raw = raw
        self.to: Ref[Any] = Ref(to)
        """The actor to which the message was sent."""
        self.error = error
        """The reason."""
        self.may_have_run = may_have_run
        """False if the message has had no effect: its handler has not run, or a transaction has undone the delivery."""
        self.count = count
        """The number of messages if this reports lost ones, and otherwise 1."""

    def is_a(self, cls: type[Message[Any]]) -> bool:
        """Returns whether the message had this class."""
        return self._raw.is_a(TYPES[cls])

    def message(self, cls: type[M]) -> M | None:
        """Returns the message if it has this class. A tell that was lost or has reached its handler is gone."""
        message: M | None = self._raw.read(TYPES[cls])
        return message

    def __repr__(self) -> str:
        return f"Returned(to={self.to}, error={self.error!r})"


class Terminated(Message[None], internal=True):
    """A watched actor has exited."""

    actor: Ref[Any]
    """The watched actor."""
    cause: ExitCause
    """Why it has exited."""


class BecameUnreachable(Message[None], name="odeon.Unreachable", internal=True):
    """The host of a watched actor cannot be reached. The actor may still be running."""

    actor: Ref[Any]
    """The watched actor."""


class BecameReachable(Message[None], name="odeon.Reachable", internal=True):
    """The host of a watched actor can be reached again."""

    actor: Ref[Any]
    """The watched actor."""


class Missed(Message[None], internal=True):
    """A subscriber has missed messages, for example because it was too slow."""

    topic: str
    """The name of the topic."""
    count: u64
    """The number of missed messages."""


class TaskFailed(Message[None], internal=True):
    """A task has used its attempts, has raised `odeon.Permanent`, or was cancelled by an operator."""

    key: str
    """The key that was passed to `run_task`."""
    id: str
    """The `Task.id` that its attempts had."""
    error: str
    """The text of the last error."""
    attempts: u32
    """The number of attempts."""
    may_have_run: bool
    """False only if no attempt can have had an effect."""

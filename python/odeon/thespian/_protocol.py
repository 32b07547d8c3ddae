"""The messages between the processes of actor systems. `_addresses` describes their addresses."""

import pickle
from collections import deque
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Literal

from .._message import Message
from ._classes import ClassName
from ._locations import Location

_OVERHEAD_BYTES = 400
_PART_BYTES = 1 << 20


class Pickled(Message[None], name="odeon.Pickled", internal=True):
    """The one message that Odeon sees. Agents recognize its name, and refuse it from remote clients."""

    sender: str
    """It is empty if the body is one of the control messages below, and not a message of the program."""
    receiver: str
    body: bytes
    ask: int = 0
    """The number of a program's `ask`, which gets an `Unhandled` if no actor will see the message."""

    def memory(self) -> int:
        return len(self.body) + _OVERHEAD_BYTES


def control(receiver: str, message: object) -> Pickled:
    return Pickled("", receiver, pickle.dumps(message))


def take_part(letters: deque[Pickled]) -> list[Pickled]:
    """Removes as many letters from the front as one control message should contain, and at least one."""
    size = (part := [letters.popleft()])[0].memory()
    while letters and (size := size + letters[0].memory()) <= _PART_BYTES:
        part.append(letters.popleft())
    return part


def dead_letter_reports(admin: str, letter: Pickled) -> list[Pickled]:
    reports = [control(admin, DeadLetter(letter.receiver, letter.body))]
    return [*reports, control(letter.sender, Unhandled(letter.ask))] if letter.ask else reports


class Reason(Enum):
    UNFIT = auto()
    IMPORT = auto()
    SPECIFICATION = auto()
    SOURCE = auto()
    TIMEOUT = auto()
    GONE = auto()
    SYSTEM = auto()


class Failure(Exception):
    """The reply to a request that has failed."""

    def __init__(self, reason: Reason, text: str) -> None:
        super().__init__(reason, text)
        self.reason, self.text = reason, text

    def __str__(self) -> str:
        return self.text


@dataclass(frozen=True)
class Request:
    """Wraps a control message whose sender waits for the result."""

    reply_to: str
    message: object


@dataclass(frozen=True)
class Source:
    digest: str
    original: bytes
    """The file that was loaded, which may be signed or encrypted."""
    archive: bytes
    """The zip file that the source authority has made of it."""
    info: str


# To an admin.


class Hello:
    """Checks that the system is running and is not shutting down.

    The reply has the addresses of two inboxes, one of which closes when the system takes no more work from programs.
    That is the first if a program or an actor has asked for the shutdown, and the second otherwise.
    """


@dataclass(frozen=True)
class Create:
    """The reply is a `Created`."""

    cls: ClassName
    requirements: bytes
    global_name: Any
    digest: str | None
    creator: str | None = None
    """The creating actor, or `None` for a program."""
    creators_worker: int | None = None
    origin: str | None = None
    """The admin that has forwarded this request."""
    may_forward: bool = True
    alias: str | None = None
    """The address that others use for the actor, if it has a name in the whole convention."""
    creators_alias: str | None = None


@dataclass(frozen=True)
class Created:
    address: str
    is_new: bool = True
    is_supervised: bool = False
    """Whether the creator's own admin notifies it if the actor's process dies."""
    alias: str | None = None


@dataclass(frozen=True)
class SetCapability:
    name: Any
    value: Any


Role = Literal["dead letters", "source authority", "source changes", "convention changes"]


@dataclass(frozen=True)
class SetRole:
    role: Role
    actor: str
    is_enabled: bool


@dataclass(frozen=True)
class Invite:
    system: Location | str
    """Its location, or the address of its admin."""
    is_invited: bool


@dataclass(frozen=True)
class Barrier:
    """The reply shows that the admin has handled the sender's earlier notifications."""


@dataclass(frozen=True)
class FindAdmin:
    location: Location


@dataclass(frozen=True)
class FindName:
    """The reply is the address of this system's actor with that `globalName`, or `None`."""

    name: Any


@dataclass(frozen=True)
class LoadSource:
    digest: str
    original: bytes
    info: str
    wait: float = 0
    """For how long the reply waits for the validation."""


@dataclass(frozen=True)
class FetchSource:
    digest: str


@dataclass(frozen=True)
class UnloadSource:
    """As a request, it applies to the whole convention."""

    digest: str


@dataclass(frozen=True)
class DeadLetter:
    """The admin passes it on to the dead letter handler."""

    receiver: str
    body: bytes


@dataclass(frozen=True)
class Skipped:
    """Messages for the next instance of a named actor. See `Hurry`."""

    letters: list[Pickled]


@dataclass(frozen=True)
class ExitFailed:
    """An actor with a `globalName` has raised an exception at its `ActorExitRequest`, so it may not have saved."""

    create: Create
    why: str


@dataclass(frozen=True)
class Backlog:
    """An admin has skipped messages for the next instance of a name. The holder of that name gets this too."""

    name: str
    admin: str


@dataclass(frozen=True)
class TakeBacklog:
    """The reply is a list with the next of those messages. It is empty at the end."""

    name: str


@dataclass(frozen=True)
class QuorumEnds:
    """The cluster will have no quorum after this agent has stopped. The reply follows when named actors have saved."""

    host: str
    boot: str


@dataclass(frozen=True)
class WorkerReady:
    number: int
    address: str
    pid: int


@dataclass(frozen=True)
class Figures:
    """What operators see of one actor. The dictionaries have the JSON fields of the agent's reports."""

    actor: str
    target: str
    type_name: str
    detail: dict[str, Any]
    handlers: list[dict[str, Any]]
    failures: list[dict[str, Any]]


class Shutdown:
    """Stops a system, or a worker."""


# To a worker or an actor.


@dataclass(frozen=True)
class Start:
    """The reply is a `Created`. If this system is unfit, it is the list of the `others` that are fit."""

    create: Create
    capabilities: bytes
    others: dict[str, bytes]
    """The capabilities of the other systems in the convention, by admin."""
    is_alone: bool
    """Whether the actor has the process to itself, and so runs on the main thread."""
    is_trial: bool
    """Only finds the `others` that are fit."""


@dataclass(frozen=True)
class Hurry:
    """Makes an actor skip the messages before its `ActorExitRequest`, so that it still has time to save."""

    actor: str


class CountHandled:
    """The reply is the number of messages that a worker's actors have received, or `None` if one of them has work."""


@dataclass(frozen=True)
class CapabilitiesChanged:
    capabilities: bytes


@dataclass(frozen=True)
class ChildExited:
    child: str


class Interrupt:
    """Wakes an actor's thread, because another thread has given it work."""


# To a program.


@dataclass(frozen=True)
class Unhandled:
    ask: int
    error: str = ""
    """It is empty if the message has become a dead letter."""

"""Actors with durable state, for one process or a cluster of hosts.

Declare messages with `Message` and actors with `Actor`. Run them with `run`, and call them from other programs with
`connect`. `odeon.testing` has the tools for tests.
"""

from ._actor import Actor, Restart, Troupe, reads, upgrades
from ._asgi import asgi
from ._attempts import Task
from ._client import connect, connect_remote
from ._context import Context, Deferred, Forwarded, ReplyTo, Timer
from ._durations import Duration
from ._errors import (
    ActorStopped,
    Cycle,
    Deadline,
    Decode,
    Error,
    Fenced,
    Full,
    Handler,
    HostLost,
    NoHost,
    NoQuorum,
    NoSuchActor,
    NoSuchType,
    NotFound,
    Permanent,
    Protocol,
    StartFailed,
    TooBig,
    Unbound,
    Unreachable,
    Unsupported,
    WorkerLost,
)
from ._events import (
    BecameReachable,
    BecameUnreachable,
    ChildExited,
    ExitCause,
    Missed,
    Returned,
    TaskFailed,
    Terminated,
)
from ._hints import Json, ZonedDateTime, f32, i8, i16, i32, i128, u8, u16, u32, u64, u128
from ._hosting import local
from ._json import from_json, to_json
from ._live import Inbox, Members, Receiver, Topic
from ._loop import block
from ._message import Message
from ._records import Was
from ._reference import Ref
from ._stream import Stream
from ._system import System
from ._table import Table
from ._task_functions import task
from ._tasks import detach
from ._worker import run

__all__ = [
    "Actor",
    "ActorStopped",
    "BecameReachable",
    "BecameUnreachable",
    "ChildExited",
    "Context",
    "Cycle",
    "Deadline",
    "Decode",
    "Deferred",
    "Duration",
    "Error",
    "ExitCause",
    "Fenced",
    "Forwarded",
    "Full",
    "Handler",
    "HostLost",
    "Inbox",
    "Json",
    "Members",
    "Message",
    "Missed",
    "NoHost",
    "NoQuorum",
    "NoSuchActor",
    "NoSuchType",
    "NotFound",
    "Permanent",
    "Protocol",
    "Receiver",
    "Ref",
    "ReplyTo",
    "Restart",
    "Returned",
    "StartFailed",
    "Stream",
    "System",
    "Table",
    "Task",
    "TaskFailed",
    "Terminated",
    "Timer",
    "TooBig",
    "Topic",
    "Troupe",
    "Unbound",
    "Unreachable",
    "Unsupported",
    "Was",
    "WorkerLost",
    "ZonedDateTime",
    "asgi",
    "block",
    "connect",
    "connect_remote",
    "detach",
    "f32",
    "from_json",
    "i8",
    "i16",
    "i32",
    "i128",
    "local",
    "reads",
    "run",
    "task",
    "to_json",
    "u8",
    "u16",
    "u32",
    "u64",
    "u128",
    "upgrades",
]

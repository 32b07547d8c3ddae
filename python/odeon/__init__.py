"""Actors with durable state, for one process or a cluster of hosts.

Declare messages with `Message` and actors with `Actor`. Run them with `run`, and call them from other programs with
`connect`. `odeon.testing` has the tools for tests.

# Type hints

The fields of messages and states, replies, the rows of tables and the parameters of an actor's `__init__` need type
hints. The hints form the schema that Odeon checks in a deployment, and that Rust actors share.

| Python | Rust |
|---|---|
| `None`, `bool`, `int`, `float`, `str`, `bytes` | `()`, `bool`, `i64`, `f64`, `String`, `Vec<u8>` |
| `odeon.u8` to `u128`, `i8`, `i16`, `i32`, `i128`, `f32` | the same names |
| `Optional[T]` in any spelling, and `NotRequired[T]` in a `TypedDict` | `Option<T>` |
| `list[T]`, `set[T]`, `frozenset[T]`, `deque[T]`, `tuple[T, ...]` | `Vec<T>` or a set |
| `tuple[A, B]` | `(A, B)` |
| `dict[K, V]`, `Counter[K]`, `OrderedDict[K, V]`, `defaultdict[K, V]` | a map |
| `Sequence[T]`, `Iterable[T]`, `Mapping[K, V]`, `Set[T]` | the same as for `list`, `dict` and `set` |
| a dataclass, a `NamedTuple`, a `TypedDict`, a pydantic model | a struct |
| a generic class with its type arguments, such as `Page[int]` | a struct |
| `Enum`, `Literal["a", "b"]` | an enum without fields |
| `Flag` | a `Vec` of such an enum |
| a union of dataclasses | an enum with fields |
| another union, such as one of numbers or of models | an enum with one value in each variant |
| `timedelta`, `datetime` | `Duration`, `SystemTime` |
| `UUID` | `uuid::Uuid` |
| `date`, `Decimal` | `String` |
| `numpy.ndarray`, `NDArray[numpy.float32]` | `(String, Vec<u64>, Vec<u8>)` |
| `odeon.Ref[SomeActor]` | `ActorRef`, `Recipient` |
| `odeon.Json`, `Any` | `odeon::Json` |

`odeon.ZonedDateTime`, `time`, `ZoneInfo`, `Path` and the classes of `ipaddress` work too. Their JSON is a string.

Any other hint raises `TypeError` with its class and field, in `odeon.run` or at the first use of the class. This
includes `object`, and a dataclass that contains itself. A value that does not match its hint raises `TypeError` or
`ValueError` in the sender.

- **Integers.** A hint such as `odeon.u8` only sets the range. An `int` reads any Rust integer that fits.
- **Containers** arrive as the class of their hint. The abstract ones arrive as `list`, `dict` and `set`. As a key or as
  the item of a set, a `set` arrives as a `frozenset`, and a `list` as a `tuple`. An iterator is refused, because
  sending would use it up. A `deque` cannot have a `maxlen`. The values of a `defaultdict` need a built-in class, which
  becomes its factory.
- **Dataclasses.** Only the declared fields are sent or saved. A dataclass is therefore refused if its methods or its
  class body assign an attribute without a type hint. An instance of a subclass is refused too. For a cache, use
  `functools.cached_property`, or put `_cache = None` in the class body. An attribute that `__post_init__` sets to
  `None` is kept as free-form JSON.
- **Typed dictionaries.** An omitted key with `NotRequired` stays omitted.
- **Enums.** Members are matched by name, not by value. A member cannot be renamed.
- **Unions.** The variants of a union of dataclasses are matched by class name. In another union, the class of a value
  selects the member. If several members have that class, such as two `TypedDict`s, the first one that accepts the value
  is selected. The JSON of such a union has no tag, and selects the first member that accepts it.
- **Times.** A `timedelta` cannot be negative. A `datetime` cannot be naive or before 1970. It arrives in UTC, but a
  state keeps its zone. Rust's nanoseconds are cut to microseconds.
- **Arrays** consist of the dtype, the shape and the bytes in C order. Masked arrays are refused, and so are arrays of
  objects or records.

# pydantic models

A model of pydantic 2.11 or later can be a field, a reply, a row of a table or a state. To make it a message, derive it
from both classes, as in `class Place(BaseModel, odeon.Message[int])`. A deployment checks its fields like those of a
dataclass.

A model is validated once, when your code constructs it or when it arrives as JSON. A copy or a loaded state is not
validated again, because a validator may change the value. A stricter constraint therefore does not apply to stored
values.

Sending and saving:

- A copy keeps `model_fields_set`, so `model_dump(exclude_unset=True)` works in the receiver. Plans and exports show
  that set as a field.
- A copy keeps extra fields, which have to be JSON.
- Private attributes are not sent or saved. If a model has any, `model_post_init` runs again for each copy.
- A `datetime` in a model keeps its zone, like an `odeon.ZonedDateTime`. Its JSON has only the offset.
- `EmailStr`, the URL types and `SecretStr` work. JSON, `odeon inspect` and `odeon state show` mask a secret, and omit a
  field with `exclude=True`. The store and its exports have both as plain text.
- A model or a type alias may contain itself, so the message histories of OpenAI and pydantic-ai work as they are. Such
  a type is stored as a list `nodes`, so making a stored model recursive needs an upgrade. An object that contains
  itself is refused.
- Sending or saving a model replaces the iterator that pydantic has made for an `Iterable[T]` with a list.
- A new field of a stored model needs a default or an upgrade, unless it may be `None`.

JSON:

- pydantic reads and writes the JSON of a model, with `model_validate_json` and `model_dump_json`. This applies to
  messages, replies, streams, topics and `to_json`. It also applies to a model or a union of models in a dataclass.
- `/openapi.json` has pydantic's schemas. Exports keep the forms of the Rust types, which lose nothing.
- pydantic cannot read an array, so the JSON input of a model with an array has the forms of the Rust types. It is still
  validated.
- JSON may use a name from `odeon.Was`. A misspelled field is refused, unless the model has an `extra` setting.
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

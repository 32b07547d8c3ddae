"""The base class of actors, and its options."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Literal, NamedTuple, TypedDict, TypeVar, Unpack, get_args, get_origin

from ._durations import Duration, period, seconds
from ._message import checked_name, listed

if TYPE_CHECKING:
    from ._context import Context

F = TypeVar("F", bound=Callable[..., Any])


class Troupe(NamedTuple):
    """A pool of identical actors behind one reference, for the keyword `troupe`."""

    max: int
    """The greatest number of members."""
    idle: int = 1
    """The number of members that stay when there is no work."""


class Restart(NamedTuple):
    """Restarts an actor after a crash, for the keyword `restart`."""

    max: int
    """The greatest number of restarts in the period."""
    within: Duration
    """The period."""


class Keywords(TypedDict, total=False):
    """The keywords of an actor's class statement."""

    name: str
    was: str | Sequence[str]
    mailbox: int
    on_error: Literal["continue", "crash"]
    restart: Restart
    on_stop: Literal["free", "dormant"]
    troupe: Troupe
    blocking: bool
    isolation: Literal["process"]
    requires: str
    stops: Literal["last"]
    stateless: bool
    durable: Literal[False, True, "always"]
    state: str
    within: Duration
    idle: Duration
    expire: Duration
    keep_keys: Duration
    transactional: bool
    purge: str | Sequence[str]


def check_keywords(given: dict[str, Any], declared: type) -> None:
    """Checks keyword arguments against a `TypedDict`, for programs that use no type checker."""
    for key, value in given.items():
        hint: Any = declared.__annotations__.get(key)
        if hint is None:
            raise TypeError(f"there is no option `{key}`. The options are {', '.join(declared.__annotations__)}")
        if get_origin(hint) is Literal and value not in get_args(hint):
            raise ValueError(f"`{key}` must be {' or '.join(map(repr, get_args(hint)))}, not {value!r}")
        if isinstance(hint, type) and not isinstance(value, hint):
            raise TypeError(f"`{key}` must be of the type {hint.__name__}, not {value!r}")
    if (troupe := given.get("troupe")) and not (troupe.max >= 1 and 0 <= troupe.idle <= troupe.max):
        raise ValueError(f"a troupe needs `max` of at least 1, and `idle` from 0 to `max`, but it is {troupe}")


def restart_policy(restart: Restart | None) -> tuple[int, float] | None:
    return None if restart is None else (restart.max, seconds(restart.within))


class ActorOptions:
    """The checked keywords, with their defaults."""

    def __init__(self, given: Keywords) -> None:
        check_keywords(dict(given), Keywords)
        self.name, self.was = given["name"], listed(given.get("was", ()))
        self.stored_name = [*self.was, self.name][0]
        self.mailbox = given.get("mailbox")
        self.crashes = given.get("on_error") == "crash"
        self.restart = restart_policy(given.get("restart"))
        self.is_dormant_on_stop = given.get("on_stop") == "dormant"
        self.troupe = given.get("troupe")
        self.blocking = given.get("blocking", False)
        self.own_process = "isolation" in given
        self.requires = given.get("requires", "")
        self.stops_last = "stops" in given
        self.stateless = given.get("stateless", False)
        self.durable = bool(given.get("durable"))
        self.always = given.get("durable") == "always" or "within" not in given
        self.state = given.get("state")
        self.within = seconds(given["within"]) if "within" in given else None
        self.idle = period(given["idle"]) if "idle" in given else None
        self.expire = period(given["expire"]) if "expire" in given else None
        self.keep_keys = period(given["keep_keys"]) if "keep_keys" in given else None
        self.transactional = given.get("transactional")
        self.purge = listed(given.get("purge", ()))
        if self.mailbox is not None and self.mailbox < 1:
            raise ValueError("`mailbox` must be at least 1")
        for key in given:
            if not self.durable and key in ("state", "within", "idle", "expire", "keep_keys", "transactional", "purge"):
                raise ValueError(f"`{key}` needs `durable`")
            if self.durable and key in ("stateless", "troupe", "on_stop"):
                raise ValueError(f"`{key}` cannot be combined with `durable`")


class Actor:
    """The base class of actors. An actor owns its state and handles one message at a time.

    ```python
    class Counter(odeon.Actor, name="app.counter", durable=True):
        count: int = 0

        def add(self, add: Add) -> int:
            self.count += add.amount
            return self.count
    ```

    # Handlers

    A handler is a method without a leading underscore whose one parameter is annotated with a `Message` class, or with
    a union of such classes. It returns the reply, or yields the items of a `Stream`.

    - A `def` runs on the event loop, and is the fastest kind. It may compute briefly, and sends with `try_tell`. Odeon
      logs a warning if a handler blocks the event loop for 50 ms.
    - An `async def` runs in an asyncio task, and may await anything. The actor takes no other message meanwhile.
    - A `def` in a class with `blocking=True` runs on the actor's own thread, as do `__init__` and the hooks. It may
      block, and sends with `ref.blocking`.

    Each instance has its own context variables, including the context of `decimal`. A value that `__init__` or a `def`
    sets stays for the instance's later handlers. An `async def` works on a copy, as every asyncio task does. The thread
    of a blocking actor has separate variables.

    # Hooks

    All hooks are optional. Every hook except `__init__` can be an `async def`. An exception in a hook ends the
    instance.

    - `__init__(self, ...)` constructs each instance. Its parameters need type hints, and get the arguments of `create`.
      An actor that a message starts can have one parameter, a `str`, `int` or `UUID`, which gets its key.
    - `started(self)` runs after the saved state is loaded, and before the first message.
    - `stopping(self)` runs after the last message, but not after a kill or a crash.
    - `returned(self, back: odeon.Returned)` runs when a tell or a delivery has failed.
    - `child_exited(self, exit: odeon.ChildExited)` runs when a child has exited.

    # Actor keywords

    The keywords of the class statement are the options of Rust's `#[actor]`. `name` is required. A subclass inherits
    all keywords except `name` and `was`.

    | keyword | meaning |
    |---|---|
    | `name="shop.cart"` | Identifies the type in the cluster. |
    | `was="shop.basket"` | The former name, or a list with the oldest first. |
    | `mailbox=256` | The number of messages that can wait. The default is 1,024. |
    | `blocking=True` | Runs each `def` on the actor's own thread. |
    | `troupe=odeon.Troupe(max=16, idle=2)` | Creates the type as a troupe (pool). |
    | `on_stop="dormant"` | Keeps the global name when the actor stops. The default `"free"` releases it. |
    | `stops="last"` | Stops the actor after the others when its process shuts down. |
    | `requires="gpu >= 1"` | Places the actor only on hosts with these capabilities. |
    | `isolation="process"` | Runs each actor in its own process, under an agent. |
    | `stateless=True` | Lets Odeon move the actor's global name at any time. |
    | `on_error="crash"` | Ends the instance when a handler raises an exception. The default is `"continue"`. |
    | `restart=odeon.Restart(max=3, within="10s")` | Restarts the actor after a crash. |
    | `durable=True` | Saves each change before the reply is sent. |
    | `state="tally"` | Saves only this attribute. |
    | `within="200ms"` | Replies at once, and saves each change after this delay. |
    | `idle="10m"` | Makes the actor dormant after this long without a message. |
    | `expire="90d"` | Deletes the actor after this long without a message. |
    | `keep_keys="7d"` | Keeps idempotency keys for this long instead of 24 hours, and for at least a minute. |
    | `transactional=False` | Keeps the changes of a handler that fails. |
    | `purge="note"` | Drops a field that earlier versions have saved. It also takes a list. |

    The last six need `durable`. You cannot combine `durable` with `stateless`, `troupe` or `on_stop`.

    # Exceptions in handlers

    An exception in a handler is the equivalent of Rust's `Err`. The traceback is logged, an ask raises `odeon.Handler`,
    and a tell is returned. The actor continues.

    In a durable actor, the handler is undone. If the actor has attributes with a leading underscore, it is then also
    reset, which runs `__init__` and `started` again. There are three alternatives:

    - `transactional=True` undoes the handler without the reset. Use it for an actor that holds a pool, a timer or a
      stream.
    - `transactional=False` keeps the changes that the handler has already made.
    - `on_error="crash"` treats the exception as a panic. The instance ends, and the next one starts from the last save.
      A deployment is reverted automatically for crashes and failed starts, but not for ordinary exceptions.

    `sys.exit` in a handler or in one of the actor's asyncio tasks does not end the worker.

    # Saved attributes

    The state of a durable actor consists of the attributes that have a type hint in the class body and no leading
    underscore. Each actor gets its own copy of their defaults. The state is saved after hooks, and after handlers
    without `@odeon.reads`. It can have 1 MiB, apart from its tables.

    Give a connection or a cache a name such as `self._pool`. A class whose methods assign any other attribute is
    refused, because that attribute would silently not be saved. With `state="tally"`, only that attribute is saved, and
    the others can have any name.

    A value of the wrong type fails its message with `odeon.Decode`, and the handler is undone. For example,
    `self.count /= 2` puts a `float` into an `int` field. The error names the field. An actor with `within` has already
    replied when it is saved, so it refuses further changes until you run `odeon stop NAME --discard-unsaved`.

    `Context.spawn` describes how the changes of asyncio tasks are saved and undone.

    # Values in a state

    A value comes back equal after a restart. Otherwise the message that stores it fails and is undone. The error names
    the class, the field and the remedy.

    A state keeps more than a message does:

    - One mutable object in two places, such as `self.current` and `self.orders[0]`, is still one object.
    - A built-in container keeps its class, for example a `Counter` for the hint `dict`, or a tuple for `list`. A
      `defaultdict` also keeps its factory.
    - A `datetime` keeps its `ZoneInfo` or its offset.
    - The member of an `Enum` stays a member for the hints `int` and `str`, if its class is defined at the top of a
      module or in a class.
    - Free-form JSON keeps its tuples, and the dictionaries whose keys are all integers.

    An `int` for `float`, a `bool` for `int` and numpy's scalars come back as equal values of the hint's class. The
    following values fail their message:

    | the state has | remedy |
    |---|---|
    | an undeclared attribute, for example from `setattr` or from a base class without `@dataclass` | Declare it. |
    | a change to an attribute with an underscore, in an actor that saves no attribute | Remove the underscore. |
    | another class than its hint, such as a `Decimal` for `float`, or a subclass of `str` | Convert the value. |
    | a number that `float` or `odeon.f32` cannot hold exactly | Round it, or change the hint. |
    | a `defaultdict` whose factory is not a built-in class | Use a `dict` with `setdefault`. |
    | a time zone with rules from another library, such as `pytz` | Use `zoneinfo.ZoneInfo`. |
    | free-form JSON with other keys, or nested more than 800 deep | Use strings as keys, or add a type hint. |
    | a dataclass whose setter changes the value each time | Convert the value before you assign it. |
    | two keys that have become equal | Use frozen dataclasses as keys. |

    Odeon stores these details as notes beside each field, so they do not change the schema. An export has the notes in
    the entry `#objects` of `shapes`. The notes find an object by its position, so remove a field's entry if you reorder
    its items in an export. A Rust version of the actor drops the notes of the fields that it saves.

    # Changing the state

    `odeon deploy` checks each change against the stored data.

    - **A new field** needs a default. With `default_factory=uuid4`, each stored object gets its own value. A new field
      of a table's row needs a constant default, because reading a row does not save it.
    - **A renamed field** needs `odeon.Was`.
    - **A new default** applies only to new actors, and the plan mentions that. The plan does not compare values from
      `__init__`, or from a factory such as `uuid4`.
    - **The parameters of `__init__`** have to keep their number and order, because a global name stores its arguments
      by position. One dataclass as the parameter can change like a state.
    - **A `str` can become a `Decimal` or a `date`.** The deployment checks the stored states, arguments, reminders and
      deliveries. If a string cannot be parsed, it is refused with the actor and the field. Only ASCII digits are
      accepted.
    - **A `list` can become a `set`.** The deployment reports stored duplicates as data loss.
    - **Another dtype of an array, or a `Literal` with fewer numbers,** is refused if a stored value does not fit. Add a
      new field, and convert the old one in an upgrade.
    - **Other conversions** need a method with `@odeon.upgrades`.
    """

    ctx: "Context"
    """The actor's access to the runtime. It is available from `__init__` on."""
    _odeon_keywords: ClassVar[Keywords] = {}
    _odeon_options: ClassVar[ActorOptions | None] = None

    def __init_subclass__(cls, **keywords: Unpack[Keywords]) -> None:
        super().__init_subclass__()
        # A subclass inherits every option except the names, so that it cannot lose `durable` by accident.
        inherited = cls._odeon_keywords.copy()
        inherited.pop("name", None)
        inherited.pop("was", None)
        cls._odeon_keywords = inherited | keywords
        try:
            cls._odeon_options = ActorOptions(cls._odeon_keywords) if "name" in keywords else None
        except (TypeError, ValueError) as error:
            raise type(error)(f"{cls.__name__}: {error}") from None
        if options := cls._odeon_options:
            for name in (options.name, *options.was):
                checked_name(cls, name)

    if not TYPE_CHECKING:  # A type checker would no longer check the arguments of `__init__`.

        def __new__(cls, *_: object, **__: object) -> "Actor":
            """Gives an object that a test creates directly its own copies of the defaults."""
            from ._state import defaults  # That module imports this one.

            actor = super().__new__(cls)
            vars(actor).update((name, make()) for name, make in defaults(cls).items())
            return actor

    def _odeon_ended(self) -> None:
        """Runs before the actor's name is released, even after a kill. It is only for Odeon's own actors."""


def allocate(cls: type[Actor]) -> Actor:
    """Creates an object without its defaults, which the runtime sets later."""
    return super(Actor, cls).__new__(cls) if cls.__new__ is Actor.__new__ else cls.__new__(cls)


def options_of(cls: type[Actor]) -> ActorOptions:
    if not isinstance(cls, type) or not issubclass(cls, Actor):
        raise TypeError(f"{cls!r} is not an actor class. Derive it from `odeon.Actor`")
    if cls._odeon_options is None:
        example = f'class {cls.__name__}(odeon.Actor, name="app.{cls.__name__.lower()}")'
        raise TypeError(f"{cls.__name__} has no name, which identifies it in the cluster. Write `{example}`")
    return cls._odeon_options


def reads(handler: F) -> F:
    """Declares that a handler does not change the state, so that a durable actor is not saved after it.

    If the handler changes the state, the change is undone, and the message fails with the name of the field. Looking up
    a missing key in a `defaultdict` is a change, so use `get` there.

    The check serializes the state twice. A state of up to 4 KiB is checked on every call. Larger states are checked in
    a sample of the calls, which takes about 1 % of the time. Every call is checked in a `TestSystem`, and after a
    handler has failed the check once. The `def` handlers of a blocking actor are not checked while it has asyncio
    tasks.
    """
    vars(handler)["_odeon_reads"] = True
    return handler


def upgrades(method: F) -> F:
    """Marks a method that sets the state from an earlier state type, which is the type of its parameter.

    Keep the earlier fields as a dataclass, and assign the new attributes in the method:

    ```python
    @odeon.upgrades
    def from_v1(self, old: CartV1) -> None:
        self.cents = round(old.euros * 100)
    ```

    During the upgrade, `self` has only defaults, and the stored values are in `old`. Afterwards, Odeon looks at each
    field that both states have, under its name or under a name in `odeon.Was`:

    | the upgrade has | the field |
    |---|---|
    | assigned or changed it | keeps the new value. Write `self.cents = 0` to reset it. |
    | neither read nor changed it, and its type is the same | gets the stored value |
    | edited its default without reading the earlier value, as in `self.tags.append(tag)` | would lose its value |
    | left it at its default, although it has read the earlier value or the type differs | would lose its value |

    An earlier field that the new state lacks would lose its value too, unless the upgrade reads it and sets some field.

    **An upgrade that would lose a value fails**, unless `purge` names the field. An upgrade also fails if it raises an
    exception or returns a new state. `odeon deploy` tries the upgrade on every stored state, and refuses the build if
    it fails. If it fails later, that actor does not start, and its stored state stays as it is.

    If an upgrade replaces the object of `state="tally"`, a field of the new object that equals its default counts as
    unchanged. A field in a nested object is not copied, and neither is a field that gets a new value from a factory
    such as `uuid4`. A default in their place is a loss.
    """
    vars(method)["_odeon_upgrades"] = True
    return method

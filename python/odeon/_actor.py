"""The base class of actors, and its options."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Literal, NamedTuple, TypedDict, TypeVar, Unpack, get_args, get_origin

from ._durations import Duration, period, seconds
from ._message import checked_name, listed

if TYPE_CHECKING:
    from ._context import Context

F = TypeVar("F", bound=Callable[..., Any])


class Troupe(NamedTuple):
    """A pool of at most `max` members, of which `idle` stay when there is no work."""

    max: int
    idle: int = 1


class Restart(NamedTuple):
    """Restarts a crashed actor at most `max` times in the period `within`."""

    max: int
    within: Duration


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
        self.mailbox = given.get("mailbox", 1024)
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
        self.transactional = given.get("transactional")
        self.purge = listed(given.get("purge", ()))
        if self.mailbox < 1:
            raise ValueError("`mailbox` must be at least 1")
        for key in given:
            if not self.durable and key in ("state", "within", "idle", "expire", "transactional", "purge"):
                raise ValueError(f"`{key}` needs `durable`")
            if self.durable and key in ("stateless", "troupe", "on_stop"):
                raise ValueError(f"`{key}` cannot be combined with `durable`")


class Actor:
    """An object that owns its state and handles one message at a time.

    A handler is a public method whose one parameter is annotated with a `Message` class. The optional hooks are
    `started`, `stopping`, `returned` and `child_exited`. All of them can be `def` or `async def`.
    """

    ctx: "Context"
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
    """Declares that a handler does not change the state, so that a durable actor is not saved after it."""
    vars(handler)["_odeon_reads"] = True
    return handler


def upgrades(method: F) -> F:
    """Marks a method that sets the state from an earlier state type, which is the type of its parameter."""
    vars(method)["_odeon_upgrades"] = True
    return method

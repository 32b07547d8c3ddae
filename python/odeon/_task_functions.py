"""Declares the durable tasks of an actor class."""

import inspect
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar, get_args, overload

from ._annotations import hint_of, resolve
from ._durations import Duration, period
from ._message import TYPES, Message, is_message
from ._methods import LAZY_ANNOTATIONS, Method, signature

P = ParamSpec("P")
R = TypeVar("R")

_COUNT_MAX = 2**32 - 1
_DEFAULT_CONCURRENCY = 256

FUNCTIONS: list["TaskFunction"] = []
"""The tasks of all defined classes, by their numbers."""


@overload
def task(function: Callable[P, R], /) -> Callable[P, R]: ...
@overload
def task(
    *, timeout: Duration | None = None, attempts: int | None = None, concurrency: int | None = None
) -> Callable[[Callable[P, R]], Callable[P, R]]: ...
def task(
    function: Method | None = None,
    /,
    *,
    timeout: Duration | None = None,
    attempts: int | None = None,
    concurrency: int | None = None,
) -> Any:
    """Marks a static method of a durable actor as a task, which `ctx.run_task` starts.

    The method takes a message and optionally an `odeon.Task`. It returns a message for the actor, or `None`. If its
    return hint names only messages, any other result causes `TaskFailed`, as after a forgotten `return`. Every
    exception except `odeon.Permanent` is retried. `@staticmethod` is only needed for type checkers.

    A plain `def` runs on its own thread. A timeout or a cancellation cannot stop that thread, so it counts towards
    `concurrency` until it returns, and its result is ignored. Attempts that wait for that thread can time out. Give
    blocking calls their own timeouts.

    An `async def` that is cancelled or times out has 30 s for its `finally` blocks, in which it cannot send messages.
    Its next attempt does not wait for them. A process that stops waits 5 s. Odeon logs a warning with the function's
    name when it cuts a cleanup short.

    The asyncio tasks that an attempt starts are cancelled when the attempt ends. Open a client or a pool with
    `Task.shared`.
    """
    for name, count in {"attempts": attempts, "concurrency": concurrency}.items():
        if count is not None and not (isinstance(count, int) and 1 <= count <= _COUNT_MAX):
            raise ValueError(f"`{name}` must be a whole number from 1 to {_COUNT_MAX}, not {count!r}")
    options = (None if timeout is None else period(timeout), attempts, concurrency or _DEFAULT_CONCURRENCY)

    def mark(function: Method) -> Any:
        vars(_plain(function))["_odeon_task"] = options
        return staticmethod(_plain(function))

    return mark if function is None else mark(function)


def _plain(member: Any) -> Any:
    while isinstance(member, staticmethod):
        member = member.__func__
    return member


class TaskFunction:
    """One task of one class."""

    def __init__(self, function: Method) -> None:
        parameters = list(signature(function).parameters.values())
        if (
            not 1 <= len(parameters) <= 2
            or parameters[0].name == "self"
            or not is_message(hint_of(function, parameters[0]))
        ):
            raise TypeError(
                f"{function.__qualname__}: a task takes a message and optionally an `odeon.Task`. "
                "It has no `self`, because it runs beside the handlers"
            )
        self.input: type[Message[Any]] = hint_of(function, parameters[0])
        self.function, self.message, self.number = function, TYPES[self.input], len(FUNCTIONS)
        self.timeout, self.attempts, self.concurrency = vars(function)["_odeon_task"]
        self.results = _declared_results(function)
        FUNCTIONS.append(self)


def _declared_results(function: Method) -> tuple[type, ...]:
    """Returns the types of the return hint if all of them are messages, and otherwise nothing."""
    hint = resolve(inspect.get_annotations(function, **LAZY_ANNOTATIONS).get("return"), function, function.__qualname__)
    members = get_args(hint) or (hint,)
    return members if all(map(is_message, members)) else ()


def tasks_of(cls: type, is_durable: bool) -> list[TaskFunction]:
    """Finds and checks the tasks of a class and its bases."""
    members = {name: _plain(member) for base in reversed(cls.__mro__) for name, member in vars(base).items()}
    tasks = [TaskFunction(one) for one in members.values() if inspect.isfunction(one) and hasattr(one, "_odeon_task")]
    if tasks and not is_durable:
        raise TypeError(f"{cls.__name__}: a task is saved with the actor's state. Add `durable`, or use `ctx.pipe`")
    if len({task.input._options.name for task in tasks}) < len(tasks):
        raise TypeError(f"{cls.__name__}: two tasks take the same message")
    return tasks

"""Runs the hooks of one actor instance, and those of its handlers that need a task or a thread."""

import contextvars
import decimal
import logging
import queue
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

from . import _native, _raised, _tasks, _undo
from ._actor import allocate
from ._attempts import RUNNERS
from ._context import Context
from ._definition import Definition
from ._errors import NotFound
from ._events import ChildExited, ExitCause, Returned
from ._message import is_message
from ._methods import Method
from ._reference import Ref
from ._system import System

_log = logging.getLogger("odeon")


def _own_variables() -> contextvars.Context:
    variables = contextvars.copy_context()
    for variable, value in variables.items():
        # `decimal.getcontext().prec = 2` changes this object instead of setting the variable.
        if isinstance(value, decimal.Context):
            variables.run(variable.set, value.copy())
    return variables


class _OwnThread:
    """The thread of a blocking actor. Its queue holds one call at most, because the actor waits for each."""

    def __init__(self, name: str) -> None:
        self.calls = queue.SimpleQueue[tuple[_native.Scope, Callable[[], None]] | None]()
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def _run(self) -> None:
        while (item := self.calls.get()) is not None:
            scope, call = item
            while scope.step_blocking(call) is None and not scope.has_ended():
                scope.resumed().block()


class Instance:
    """`crates/python/src/actor.rs` calls the public methods."""

    def __init__(self, definition: Definition, system: System, context: _native.Context) -> None:
        self._definition, self._context = definition, context
        self.variables = _own_variables()
        self.actor = allocate(definition.cls)
        self.actor.ctx = Context(system, context)
        self._thread = _OwnThread(context.label()) if definition.options.blocking else None
        if definition.tasks:
            RUNNERS[system].start()

    def handle(self, handler: Method, message: object, completion: _native.Completion) -> None:
        self._begin(handler, (message,), completion)

    def hook(self, name: str, argument: Any, completion: _native.Completion) -> None:
        if name == "start":
            self._begin(self._definition.construct, argument, completion)
        elif name == "cancel_tasks":
            _tasks.cancel_and_wait(completion.scope(), partial(completion.succeed, None))
        elif (hook := self._definition.hooks.get(name)) is None:
            completion.succeed(None)
        elif name == "returned":
            self._begin(hook, (Returned(argument),), completion)
        elif name == "child_exited":
            self._begin(hook, (ChildExited(Ref(argument[0]), ExitCause(*argument[1])),), completion)
        else:
            self._begin(hook, (), completion)

    def fail(self, call: tuple[Method, tuple[Any, ...]], error: BaseException, completion: _native.Completion) -> None:
        definition, (method, arguments) = self._definition, call
        if isinstance(error, NotFound) and method in (definition.construct, definition.hooks.get("started")):
            completion.not_found()
            return
        is_constructor = method == definition.construct
        is_handler = not is_constructor and arguments and is_message(type(arguments[0]))
        declared = arguments[0]._options.raises if is_handler else ()
        is_expected = isinstance(error, declared)
        if not is_expected:
            actor, name = self._context.label(), "__init__" if is_constructor else method.__name__
            _log.error("%s: %s.%s failed", actor, definition.cls.__name__, name, exc_info=error, extra={"actor": actor})
        is_crash = definition.options.crashes and not is_expected
        completion.fail(_raised.text_of(error, declared), _raised.traceback_of(error), is_crash)

    def field_name(self, field: int) -> str:
        return ".".join(_undo.path_of(self._definition, self.actor, field))

    def remember_field(self, field: int) -> Callable[[], None]:
        return _undo.Remembered(self.actor, _undo.path_of(self._definition, self.actor, field)).restore

    def ended(self) -> None:
        _tasks.end(self._context.task_scope())
        self.actor._odeon_ended()
        if self._thread is not None:
            self._thread.calls.put(None)

    def _begin(self, method: Method, arguments: tuple[object, ...], completion: _native.Completion) -> None:
        if method in self._definition.async_methods:
            _tasks.start(completion.scope(), self._await(method, arguments, completion), is_handler=True)
        elif self._thread is not None:
            self._thread.calls.put((completion.scope(), partial(self._call, method, arguments, completion)))
        else:
            self._call(method, arguments, completion)

    def _call(self, method: Method, arguments: tuple[object, ...], completion: _native.Completion) -> None:
        try:
            completion.succeed(method(self.actor, *arguments))
        except BaseException as error:
            self.fail((method, arguments), error, completion)

    async def _await(self, method: Method, arguments: tuple[object, ...], completion: _native.Completion) -> None:
        try:
            completion.succeed(await method(self.actor, *arguments))
        except GeneratorExit:
            raise
        except BaseException as error:
            if completion.scope().has_ended():
                return  # The runtime has already failed the message.
            self.fail((method, arguments), error, completion)

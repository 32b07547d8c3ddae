"""The context through which an actor uses the runtime."""

import asyncio
import logging
from collections.abc import Coroutine
from datetime import datetime
from typing import Any, Generic, NewType, TypeVar

from . import _native, _raised, _tasks
from ._description import since_epoch
from ._durations import Duration, period, seconds
from ._errors import ActorStopped, Error
from ._live import Topic
from ._loop import wait
from ._message import TYPES, Message
from ._reference import Ref, optional
from ._system import Access, System

T = TypeVar("T")

Timer = NewType("Timer", int)
"""Identifies a timer for `Context.cancel`."""


class Forwarded:
    """The result of a handler that has called `Context.forward`."""


class Deferred:
    """The result of a handler that has called `Context.reply_later` or `Context.defer`."""


class ReplyTo(Generic[T]):
    """Replies to an ask after its handler has returned. If it is dropped without a reply, the ask fails.

    It cannot be part of a message. Pass it to a coroutine, or keep it in an attribute with a leading underscore.
    """

    def __init__(self, raw: _native.ReplyTo, declared: _raised.Declared = ()) -> None:
        self._raw, self._declared = raw, declared

    def send(self, reply: T) -> None:
        """Sends the reply. In a durable actor without `within`, it leaves once the actor's changes so far are saved."""
        self._raw.send(reply)

    def fail(self, error: object) -> None:
        """Makes the ask raise `odeon.Handler` with the text of `error`. A declared exception keeps its class."""
        declared = self._declared
        self._raw.fail(_raised.text_of(error, declared) if isinstance(error, declared) else _raised.plain(str(error)))


class Context(Access):
    """An actor's `self.ctx`. Its attribute `system` is the `System` of the process."""

    def __init__(self, system: System, raw: _native.Context) -> None:
        super().__init__(system._system, raw)
        self.system, self._raw = system, raw

    @property
    def me(self) -> Ref[Any]:
        """A reference to this actor."""
        return Ref(self._raw.me())

    @property
    def global_name(self) -> str | None:
        """The name, such as `shop.cart/7`, or `None` if the actor is anonymous."""
        return self._raw.global_name()

    @property
    def key(self) -> str | None:
        """The part of the global name after its first `/`."""
        _, slash, key = (self.global_name or "").partition("/")
        return key if slash else None

    @property
    def epoch(self) -> int:
        """A fencing token for writes to other systems. Every later instance of the name has a higher one."""
        return self._raw.epoch()

    @property
    def parent(self) -> Ref[Any] | None:
        """The actor that has created this one."""
        return optional(self._raw.parent())

    @property
    def sender(self) -> Ref[Any] | None:
        """The sender of the current message."""
        return optional(self._raw.sender())

    @property
    def remaining(self) -> float | None:
        """The seconds until the current ask times out, or `None` for a tell."""
        return self._raw.remaining()

    def stop(self) -> None:
        """Stops this actor after the messages that are already in its mailbox."""
        self._raw.stop()

    def after(self, delay: Duration, message: Message[Any]) -> Timer:
        """Sends a message to this actor once. The timer ends with the instance."""
        return Timer(self._raw.set_timer(seconds(delay), False, TYPES[type(message)], message))

    def every(self, interval: Duration, message: Message[Any]) -> Timer:
        """Sends a message to this actor repeatedly. Ticks do not accumulate while the actor is behind."""
        return Timer(self._raw.set_timer(period(interval), True, TYPES[type(message)], message))

    def cancel(self, timer: Timer) -> None:
        """Cancels a timer, even if its message is already in the mailbox."""
        self._raw.cancel(timer)

    def spawn(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts an asyncio task that runs beside the handlers and ends with the actor. Its exception is logged.

        An actor that has such an asyncio task is not idle. For work that has to survive a crash, use `run_task`.

        # Fencing of asyncio tasks

        A global name has only one holder, even if its host is cut off. Every asyncio task that a named actor starts
        therefore pauses when the host's lease expires, and ends with the actor. This includes those of
        `asyncio.create_task`, `gather` and libraries. Use `odeon.detach` for anything that several actors share. Of an
        anonymous actor's asyncio tasks, only those from `spawn` end with it.

        - If the actor stops or moves, they are cancelled. They have one second to clean up before the next instance
          starts. A cleanup that is cut short is logged.
        - If the actor is killed or crashes, they are cancelled too. They cannot send, and the next instance does not
          wait for them.
        - If the actor loses its name after the lease has expired, they are closed. Their `finally` blocks run, but
          cannot await. A shared pool may then lose a connection, unless the request is detached too.

        Odeon cannot pause a thread or a plain callback, such as those of `asyncio.to_thread` and `loop.call_later`. A
        running handler of a blocking actor also finishes after a kill, although it can no longer send. If such code
        writes to another system, pass `ctx.epoch` as a fencing token.

        # State changes in asyncio tasks

        An asyncio task can change `self`. Its changes are saved like those of a handler, even if it later raises an
        exception. Its tells and deferred replies wait for that save, unless the class has `within`. Such a reply fails
        with `may_have_run` if the actor ends first. A change that no reply waits for is noticed within 100 ms. No save
        is made while an `async def` handler runs, unless the handler has `@odeon.reads`.

        A save can happen at every `await`, and asyncio tasks are not restarted after a crash. Make changes that belong
        together without an `await` in between.

        Odeon does not see threads, plain callbacks and detached asyncio tasks. Their changes are saved when they send a
        deferred reply, or after the next handler. If that handler fails, the changes are undone with it.

        If a handler fails, the result depends on who has made a change while it ran:

        - A change by the handler, an asyncio task that it has started, a thread or a callback is undone. The deferred
          replies that were sent during the handler fail.
        - A change by an earlier asyncio task is kept, if the handler had not changed that field yet.
        - If the handler had already changed that field, or if it is a blocking handler, the changes cannot be
          separated. The actor crashes with an error that names the field, and restarts from its last save. To avoid
          this, send a message to the actor instead of changing `self`.

        While a durable actor has asyncio tasks, each handler also records the objects in the state, so that a rollback
        keeps the objects to which they refer. Keep such a state small.
        """
        if asyncio._get_running_loop() is None:
            raise RuntimeError("`spawn` needs the event loop, so a blocking actor has to call it in an `async def`")
        if not asyncio.iscoroutine(coroutine):
            raise TypeError(f"`spawn` takes a coroutine, as in `spawn(self._poll())`, not {coroutine!r}")
        task = _tasks.start(self._raw.task_scope(), coroutine)
        task.add_done_callback(self._log_failure)
        return task

    def pipe(self, coroutine: Coroutine[Any, Any, Message[Any]]) -> None:
        """Runs a coroutine like `spawn`, and sends the message that it returns to this actor.

        An exception of the coroutine is logged.
        """
        task, pipe = self.spawn(coroutine), self._raw.pipe()

        def finished(_: object) -> None:
            try:
                if not task.cancelled() and task.exception() is None:
                    pipe.send(TYPES[type(task.result())], task.result())
            except ActorStopped:
                pass
            except (Error, TypeError, ValueError) as error:
                actor = self._raw.label()
                logging.getLogger("odeon").error(
                    "%s: a pipe's output was not sent: %s", actor, error, extra={"actor": actor}
                )
            finally:
                pipe.close()

        task.add_done_callback(finished)

    def _log_failure(self, task: asyncio.Task[Any]) -> None:
        if not task.cancelled() and (error := task.exception()):
            actor = self._raw.label()
            logging.getLogger("odeon").error("%s: a task failed", actor, exc_info=error, extra={"actor": actor})

    def forward(self, to: Ref[Any], message: Message[Any]) -> Forwarded:
        """Sends a message when the handler returns. Its reply becomes the reply to the current message.

        Write `return self.ctx.forward(to, message)`.
        """
        self._raw.forward(to._raw, TYPES[type(message)], message)
        return Forwarded()

    def defer(self) -> tuple[ReplyTo[Any], Deferred]:
        """Does the same as `reply_later`, but without the type of the reply and without declared exceptions."""
        return ReplyTo(self._raw.defer()), Deferred()

    def reply_later(self, message: Message[T]) -> tuple[ReplyTo[T], Deferred]:
        """Lets the actor reply to `message` after the handler has returned.

        Keep the `ReplyTo`, and return the `Deferred` from the handler.
        """
        return ReplyTo(self._raw.defer(), message._options.raises), Deferred()

    def watch(self, actor: Ref[Any]) -> None:
        """Sends `Terminated` to this actor when the other one exits.

        This actor needs a handler for `Terminated`. Handlers for `BecameUnreachable` and `BecameReachable` are
        optional.
        """
        self._raw.watch(actor._raw)

    def unwatch(self, actor: Ref[Any]) -> None:
        """Cancels a watch."""
        self._raw.unwatch(actor._raw)

    async def subscribe(self, topic: Topic[Any]) -> None:
        """Passes the topic's messages to this actor's handler."""
        await wait(self._raw.subscribe(topic.name, topic._type))

    def unsubscribe(self, topic: Topic[Any]) -> None:
        """Cancels a subscription."""
        self._raw.unsubscribe(topic.name, topic._type)

    async def save(self) -> None:
        """Saves the state in the middle of a handler, and waits for the commit."""
        await wait(self._raw.save())

    def remind(self, key: str, delay: Duration, message: Message[Any]) -> None:
        """Sets a reminder, which is saved with the state and wakes the actor. It replaces one with the same key."""
        self._raw.remind(key, self._system.now() + seconds(delay), 0, TYPES[type(message)], message)

    def remind_at(self, key: str, time: datetime, message: Message[Any]) -> None:
        """Sets a reminder for a point in time."""
        self._raw.remind(key, since_epoch(time).total_seconds(), 0, TYPES[type(message)], message)

    def remind_every(self, key: str, interval: Duration, message: Message[Any]) -> None:
        """Sets a reminder that repeats. The periods that are missed during an outage fire once."""
        self._raw.remind(key, self._system.now() + period(interval), period(interval), TYPES[type(message)], message)

    def remind_cron(self, key: str, expression: str, zone: str, message: Message[Any]) -> None:
        """Sets a reminder such as `"0 9 * * MON-FRI"` in `"Europe/Berlin"`. Raises `ValueError` for an invalid one."""
        self._raw.remind_cron(key, expression, zone, TYPES[type(message)], message)

    def cancel_reminder(self, key: str) -> None:
        """Cancels the reminder with this key, if there is one."""
        self._raw.cancel_reminder(key)

    def deliver(self, to: Ref[Any], message: Message[Any]) -> None:
        """Saves a message with this handler's changes. It takes effect exactly once in a durable receiver."""
        self._raw.deliver(to._raw, TYPES[type(message)], message)

    def run_task(self, key: str, message: Message[Any]) -> bool:
        """Runs the `@odeon.task` for this message at least once, after the commit.

        Returns `False` and counts a skipped run if an unfinished task has this key. A failed task gives up its key.
        """
        return self._raw.run_task(key, TYPES[type(message)], message)

    def cancel_task(self, key: str) -> None:
        """Cancels the task with this key, if there is one. The actor gets no message about it."""
        self._raw.cancel_task(key)

    def delete(self) -> None:
        """Deletes this actor with its state after the current handler."""
        self._raw.delete()

"""Takes the log records of actors to the admin, which is the only process with the handlers of `logDefs`."""

import contextlib
import logging
import logging.config
import pickle
import sys
import threading
import traceback
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from thespian.system.multiprocCommon import get_min_log_level

from ._limits import FLUSH_TIMEOUT, LOG_TIMEOUT
from ._link import Link, log
from ._mailbox import Closed, Mailbox, send
from ._protocol import control

current_actor: ContextVar[str] = ContextVar("current_actor")

_HANDLED = "odeon_handled"
"""Marks a record that a handler of the program has written, so that only `odeon logs` still needs it."""


def configure(log_defs: dict[str, Any] | None) -> None:
    """Installs the handlers in the admin."""
    for logger in (logging.root, *logging.root.manager.loggerDict.values()):
        if isinstance(logger, logging.Logger):
            logger.handlers, logger.propagate, logger.disabled = [], True, False
    logging.root.setLevel(logging.WARNING)
    if log_defs is None:
        return logging.basicConfig()
    try:
        # The program's loggers exist in this process only because of the fork.
        logging.config.dictConfig({**log_defs, "disable_existing_loggers": False})
    except Exception as error:
        raise ValueError(f"`logDefs` is not valid: {error}. {error.__cause__ or ''}") from None


class Forwarder(logging.Handler):
    """The handler of a worker's root logger. The supervisor installs it, and each worker connects its copy."""

    def __init__(self, log_defs: dict[str, Any] | None) -> None:
        super().__init__()
        with contextlib.suppress(Exception):  # The admin explains an error in the definitions.
            self.setLevel(get_min_log_level(log_defs))
        # As in Thespian, actors get a new tree of loggers, and the loggers of the program keep their handlers.
        if not logging.root.handlers:
            logging.root.setLevel(self.level)
        logging.root.addHandler(_InheritedRoot(self))
        logging.root = logging.Logger.root = logging.RootLogger(self.level)
        logging.Logger.manager = logging.Manager(logging.root)
        logging.root.addHandler(self)
        log.parent, log.disabled = logging.root, False

    def connect(self, link: Link, collector: str, worker: str) -> None:
        self._link, self._collector = link, collector
        self.default_actor = worker
        """The address for records of the threads that actors have started."""

    def handle(self, record: logging.LogRecord) -> bool:
        """Takes no lock, because the link's thread must not wait behind an actor that waits for the collector."""
        self.emit(record)
        return True

    def emit(self, record: logging.LogRecord, is_handled: bool = False) -> None:
        try:
            fields = {
                name: _portable(value) for name, value in vars(record).items() if name not in ("args", "exc_info")
            }
            fields["msg"] = record.getMessage()
            fields["actorAddress"] = f"ActorAddr-{current_actor.get(self.default_actor)}"
            if record.exc_info:
                fields["exc_text"] = "".join(traceback.format_exception(*record.exc_info)).rstrip()
            if is_handled:
                fields[_HANDLED] = True
            letter = control(self._collector, (fields, True))
            if self._link.reactor.is_current():
                self._link.post(letter)
            else:
                send(self._link, letter, LOG_TIMEOUT)
        except Closed:
            if record.levelno >= logging.WARNING and not is_handled:
                print(self.format(record), file=sys.stderr)
        except Exception:
            self.handleError(record)


class _InheritedRoot(logging.Handler):
    """Forwards the records of the loggers that the program had before the system started."""

    def __init__(self, forwarder: Forwarder) -> None:
        super().__init__(forwarder.level)
        self._forwarder, self._root, self._loggers = forwarder, logging.root, logging.root.manager.loggerDict

    def handle(self, record: logging.LogRecord) -> bool:
        logger: object = self._loggers.get(record.name, self._root)
        handlers = []
        while isinstance(logger, logging.Logger):
            handlers += logger.handlers
            logger = logger.parent
        self._forwarder.emit(record, any(not isinstance(one, logging.NullHandler | _InheritedRoot) for one in handlers))
        return True


def _portable(value: object) -> object:
    """The `extra` of a record can hold any object."""
    if value is not None and not isinstance(value, str | int | float):
        try:
            pickle.dumps(value)
        except Exception:
            return repr(value)
    return value


class Collector:
    """Handles the records on its own thread, so that a slow handler does not delay the creation of actors."""

    def __init__(self, link: Link, show: Callable[[logging.LogRecord], None]) -> None:
        """`show` gets the records of this system, for operators."""
        self._link, self._mailbox, self._show = link, Mailbox(link), show
        log.addFilter(self._show_own)
        self.address = self._mailbox.address
        self.leader = self.address
        """The collector of the convention's leader, which gets warnings and errors too."""
        self._thread = threading.Thread(target=self._run, name="logger", daemon=True)
        self._thread.start()

    def _show_own(self, record: logging.LogRecord) -> bool:
        if not hasattr(record, "actorAddress"):
            self._show(record)
        return True

    def _run(self) -> None:
        for letter in self._mailbox:
            try:
                fields, may_forward = pickle.loads(letter.body)
                record = logging.makeLogRecord(fields)
                if may_forward:
                    self._show(record)
                if _HANDLED in fields:
                    continue
                logging.getLogger(record.name).handle(record)
                if may_forward and record.levelno >= logging.WARNING and self.leader != self.address:
                    self._link.post(control(self.leader, (fields, False)))
            except Exception:
                traceback.print_exc()

    def finish(self) -> None:
        """Handles the remaining records."""
        self._mailbox.stop()
        self._thread.join(FLUSH_TIMEOUT)

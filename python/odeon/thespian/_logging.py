"""Takes the log records of actors to the admin, which is the only process with the handlers of `logDefs`."""

import asyncio
import logging
import logging.config
import pickle
import threading
import traceback
from contextvars import ContextVar
from typing import Any

from thespian.system.multiprocCommon import get_min_log_level

from ._limits import FLUSH_TIMEOUT, LOG_TIMEOUT
from ._link import Link
from ._mailbox import Mailbox, send
from ._protocol import control

current_actor: ContextVar[str] = ContextVar("current_actor")


def _forget_programs_configuration() -> None:
    for logger in (logging.root, *logging.root.manager.loggerDict.values()):
        if isinstance(logger, logging.Logger):
            logger.handlers, logger.propagate, logger.disabled = [], True, False
    logging.root.setLevel(logging.WARNING)


def configure(log_defs: dict[str, Any] | None) -> None:
    """Installs the handlers in the admin."""
    _forget_programs_configuration()
    if log_defs is None:
        return logging.basicConfig()
    try:
        # The program's loggers exist in this process only because of the fork.
        logging.config.dictConfig({**log_defs, "disable_existing_loggers": False})
    except Exception as error:
        raise ValueError(f"`logDefs` is not valid: {error}. {error.__cause__ or ''}") from None


class Forwarder(logging.Handler):
    """The only handler of a worker."""

    def __init__(self, link: Link, collector: str, worker: str, log_defs: dict[str, Any] | None) -> None:
        super().__init__(get_min_log_level(log_defs))
        self._link, self._collector = link, collector
        self.default_actor = worker
        """The address for records of the threads that actors have started."""

    def install(self) -> None:
        _forget_programs_configuration()
        logging.root.setLevel(self.level)
        logging.root.addHandler(self)

    def handle(self, record: logging.LogRecord) -> bool:
        """Takes no lock, because the link's thread must not wait behind an actor that waits for the collector."""
        self.emit(record)
        return True

    def emit(self, record: logging.LogRecord) -> None:
        try:
            fields = {
                name: _portable(value) for name, value in vars(record).items() if name not in ("args", "exc_info")
            }
            fields["msg"] = record.getMessage()
            fields["actorAddress"] = f"ActorAddr-{current_actor.get(self.default_actor)}"
            if record.exc_info:
                fields["exc_text"] = "".join(traceback.format_exception(*record.exc_info)).rstrip()
            letter = control(self._collector, (fields, True))
            if asyncio._get_running_loop() is self._link.loop:
                self._link.post(letter)
            else:
                send(self._link, letter, LOG_TIMEOUT)
        except Exception:
            self.handleError(record)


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

    def __init__(self, link: Link) -> None:
        self._link, self._mailbox = link, Mailbox(link)
        self.address = self._mailbox.address
        self.leader = self.address
        """The collector of the convention's leader, which gets warnings and errors too."""
        self._thread = threading.Thread(target=self._run, name="logger", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        for letter in self._mailbox:
            try:
                fields, may_forward = pickle.loads(letter.body)
                record = logging.makeLogRecord(fields)
                logging.getLogger(record.name).handle(record)
                if may_forward and record.levelno >= logging.WARNING and self.leader != self.address:
                    self._link.post_soon(control(self.leader, (fields, False)))
            except Exception:
                traceback.print_exc()

    def finish(self) -> None:
        """Handles the remaining records."""
        self._mailbox.stop()
        self._thread.join(FLUSH_TIMEOUT)

"""Shows actors, their figures and their log lines to operators, through an attachment."""

import asyncio
import json
import logging
from collections import defaultdict, deque
from typing import Any

from .. import _native
from .._worker import AgentFormatter
from ._addresses import odeon_address, target_of
from ._limits import REPORTED_LOG_LINES, REPORTED_MAX, REPORTED_TEXT, STUCK_AFTER
from ._protocol import Create, Figures

_GATHER_SECONDS = 0.1
_FORMATTER = AgentFormatter("%(name)s: %(message)s")


class Monitor:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.attachment: _native.Attachment | None = None
        self._actors: dict[str, dict[str, Any]] = {}
        self._changed: set[str] = set()
        self._stuck: dict[str, dict[str, Any]] = {}
        self._activity: defaultdict[str, list[Any]] = defaultdict(list)
        self._lines: deque[str] = deque()
        self._omitted = self._reported_omitted = 0
        self._is_report_due = self._is_paused = False

    def __contains__(self, actor: str) -> bool:
        return actor in self._actors

    def add(self, actor: str, create: Create, pid: int, epoch: int = 0) -> None:
        detail = {
            "address": odeon_address(create.alias or actor),
            "type": str(create.cls),
            "pid": pid,
            "status": "idle",
        }
        if create.alias:
            detail |= {"name": target_of(create.alias), "epoch": epoch}
        elif create.global_name:
            detail["local_name"] = str(create.global_name)[:REPORTED_TEXT]
        parent = odeon_address(create.creator) if create.creator and not create.global_name else None
        self._actors[actor] = {"parent": parent, "detail": detail}
        self._change(actor)

    def remove(self, actor: str) -> None:
        if self._actors.pop(actor, None):
            self._stuck.pop(actor, None)
            self._change(actor)

    def report_unsaved(self, create: Create, why: str) -> None:
        """It becomes an event and a problem."""
        self._activity["lost"].append({"type_name": str(create.cls), "count": 1, "bytes": 0, "seconds": 0, "why": why})
        self.report()

    def set_paused(self, is_paused: bool) -> None:
        self._is_paused = is_paused
        for actor in self._actors:
            self._change(actor)

    def take(self, figures: Figures) -> None:
        """The last figures of an actor can follow its removal."""
        actor, kind, handlers = {"actor": figures.target}, {"type_name": figures.type_name}, figures.handlers
        self._activity["handlers"] += [handler | kind for handler in handlers]
        self._activity["failures"] += [failure | actor for failure in figures.failures]
        if count := sum(handler["count"] for handler in handlers):
            seconds = sum(handler["handler"]["seconds"] for handler in handlers)
            self._activity["actors"].append({**actor, **kind, "count": count, "seconds": seconds})
        if known := self._actors.get(figures.actor):
            known["detail"] |= figures.detail
            if (running := figures.detail["running"]) and running["for_ms"] >= STUCK_AFTER * 1000:
                self._stuck[figures.actor] = known["detail"] | actor
            else:
                self._stuck.pop(figures.actor, None)
        self._change(figures.actor)

    def log(self, record: logging.LogRecord) -> None:
        """Any thread can call it."""
        if len(self._lines) >= REPORTED_LOG_LINES:
            self._omitted += 1
            return
        text = "\n".join(filter(None, (record.getMessage(), record.exc_text)))
        text = "\n".join(line[:REPORTED_TEXT] for line in text.splitlines()[:REPORTED_LOG_LINES])
        actor = target_of(getattr(record, "actorAddress", "")) or getattr(record, "actor", "")
        shown = logging.makeLogRecord(vars(record) | {"msg": text, "args": (), "exc_text": None, "actor": actor})
        self._lines += _FORMATTER.format(shown).split("\n")
        if not self._is_report_due:
            self._loop.call_soon_threadsafe(self._report_soon)

    def _change(self, actor: str) -> None:
        self._changed.add(actor)
        self._report_soon()

    def _report_soon(self) -> None:
        if not self._is_report_due:
            self._is_report_due = True
            self._loop.call_later(_GATHER_SECONDS, self.report)

    def report(self) -> None:
        self._is_report_due = False
        activity, self._activity = self._activity, defaultdict(list)
        activity["stuck"] = [] if self._is_paused else list(self._stuck.values())[:REPORTED_MAX]
        activity["failures"] = activity["failures"][-REPORTED_MAX:]
        activity["log"] = [self._lines.popleft() for _ in range(len(self._lines))]
        if omitted := self._omitted - self._reported_omitted:
            self._reported_omitted += omitted
            activity["log"].append(f"<4>{omitted} records are only in the system's own log, because they came too fast")
        actors = {odeon_address(actor): self._describe(actor) for actor in self._changed}
        self._changed.clear()
        if self.attachment:
            text = json.dumps({"actors": actors, "activity": activity}, ensure_ascii=False)
            self.attachment.report(text.encode(errors="replace").decode())

    def _describe(self, actor: str) -> dict[str, Any] | None:
        known = self._actors.get(actor)
        return known | {"detail": known["detail"] | {"status": "paused"}} if known and self._is_paused else known

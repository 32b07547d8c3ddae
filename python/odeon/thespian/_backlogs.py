"""Hands the messages that a named actor has skipped to its next instance, which takes them before any newer ones."""

import asyncio
import contextlib
from collections import deque

from .._errors import Deadline, Error
from ._addresses import recipe_of, target_of
from ._async_link import AsyncLink
from ._convention import Phase
from ._discovery import Discovery
from ._limits import BACKLOG_KEPT, FLUSH_TIMEOUT
from ._link import log
from ._monitor import Monitor
from ._protocol import Backlog, Barrier, Failure, Pickled, TakeBacklog, control, take_part

_OFFER_SECONDS = 1.0
_CHECK_SECONDS = 0.005


class Backlogs:
    def __init__(self, link: AsyncLink, discovery: Discovery, monitor: Monitor) -> None:
        self._link, self._discovery, self._admin = link, discovery, discovery.convention.own.admin
        self._monitor = monitor
        self._has_dropped = False
        self._kept: dict[str, deque[Pickled]] = {}
        self._offers: dict[str, Backlog] = {}

    def keep(self, letters: list[Pickled]) -> None:
        if (name := target_of(letters[0].receiver)) not in self._kept:
            self._kept[name] = deque()
            self._link.loop.call_later(BACKLOG_KEPT, self._drop, name, self._kept[name])
        self._kept[name].extend(letters)

    async def offer(self, name: str) -> None:
        """Notifies every system that may get the name. It has to return before the name is released."""
        if name in self._kept:
            admins = {system.admin for system in self._discovery.name_holders(Phase.DRAINING)} - {self._admin}
            calls = (self._link.call(admin, Backlog(name, self._admin)) for admin in admins)
            await asyncio.gather(*(asyncio.wait_for(one, _OFFER_SECONDS) for one in calls), return_exceptions=True)

    async def wake_successor(self, name: str) -> None:
        """The next holder may not have started yet, or may have missed the offer."""
        if letters := self._kept.get(name):
            alias = letters[0].receiver
            try:
                await self._link.ref(alias).ask(control(alias, Backlog(name, self._admin)))
            except Deadline:
                pass  # The request waits behind newer messages, or the name waits for a host.
            except Error:
                self._drop(name, letters)

    def note(self, offer: Backlog) -> None:
        def forget() -> None:
            if self._offers.get(offer.name) is offer:
                del self._offers[offer.name]

        self._offers[offer.name] = offer
        self._link.loop.call_later(BACKLOG_KEPT, forget)

    async def take(self, name: str) -> list[Pickled]:
        taken = list(letters := self._kept.pop(name, deque()))
        letters.clear()
        if offer := self._offers.pop(name, None):
            # An offer is outdated if another system has taken the messages, so its sender may have exited.
            with contextlib.suppress(Failure, TimeoutError):
                while part := await asyncio.wait_for(self._link.call(offer.admin, TakeBacklog(name)), FLUSH_TIMEOUT):
                    taken += part
        return taken

    def give(self, name: str) -> list[Pickled]:
        """Returns the next part. The request after the last part confirms that all have arrived."""
        if not (letters := self._kept.get(name)):
            self._kept.pop(name, None)
            return []
        return take_part(letters)

    async def close(self) -> None:
        deadline = self._link.loop.time() + FLUSH_TIMEOUT
        while self._kept and self._link.loop.time() < deadline:
            await asyncio.sleep(_CHECK_SECONDS)
        for name, letters in list(self._kept.items()):
            self._drop(name, letters)
        if self._has_dropped:
            # Dead letters pass through the admin's inbox, and have to reach their handler before it is asked to exit.
            with contextlib.suppress(Failure, Error, TimeoutError):
                await asyncio.wait_for(self._link.call(self._admin, Barrier()), FLUSH_TIMEOUT)

    def _drop(self, name: str, letters: deque[Pickled]) -> None:
        if self._kept.get(name) is letters:
            del self._kept[name]
        if letters:
            self._has_dropped = True
            text = f"{len(letters)} skipped messages for {name} are dead letters, because it has no next instance"
            log.error("%s", text, extra={"actor": name})
            self._monitor.report_unsaved(recipe_of(letters[0].receiver), text)
        while letters:
            self._link.report_dead(self._admin, letters.popleft())

"""Exchanges announcements with the other admins of the cluster, over a topic."""

import asyncio
import dataclasses
import pickle
import time
from collections.abc import Callable
from typing import Any

from .._errors import TooBig, Unreachable
from .._events import Missed
from .._live import Receiver
from ._async_link import AsyncLink
from ._convention import Announcement, Convention, Phase
from ._limits import ANNOUNCE_INTERVAL, SILENCE_TIMEOUT
from ._link import log
from ._locations import Location, is_this_machine
from ._protocol import Pickled, control

_TOPIC = "odeon.thespian/systems"
_SETUP_ADVICE = (
    "The leader has to run on Odeon too, and `odeon hosts` has to list the agents of both machines. A system that was "
    "started before its host's agent has a private agent, and has to be restarted"
)
_REMOVAL_ADVICE = "If it will not return, change `Convention Address.IPv4` before you restart the whole convention"


class Discovery:
    def __init__(
        self,
        link: AsyncLink,
        port: int | None,
        own: Announcement,
        on_change: Callable[[list[tuple[Announcement, bool]]], None],
    ) -> None:
        self._link, self._port, self._on_change = link, port, on_change
        self.convention = Convention(own)
        self._topic = link.system.topic(Pickled, _TOPIC)
        self._heard: dict[str, float] = {}

    async def start(self) -> None:
        if self._port is not None:
            self._link.spawn(self._listen(await self._topic.subscribe()))
            self._link.spawn(self._repeat())
            self.announce(locations=self._locations_with(self.convention.own))

    def announce(self, **changes: Any) -> None:
        """Raises `TooBig` and changes nothing if the capabilities do not fit into a publication."""
        own = dataclasses.replace(self.convention.own, **changes)
        if self._port is not None:
            try:
                self._topic.publish(control("", own))
            except Unreachable:
                pass  # The admin notices that its agent has stopped.
            except TooBig as error:
                raise TooBig(f"the capabilities are too large: {error}") from None
        if changes:
            self._record(own)

    def invite(self, system: Location | str, is_invited: bool) -> None:
        if isinstance(system, Location):
            locations = frozenset([system])
            known = self.convention.by_location().get(system)
        else:
            locations, known = frozenset(), self.convention.systems.get(system)
        invited = self.convention.own.invited
        self.announce(
            invited=invited | locations if is_invited else invited - (known.locations if known else locations)
        )

    def candidates(self) -> dict[str, bytes]:
        """Returns the capabilities of the other members that can take actors."""
        return {one.admin: one.capabilities for one in self.convention.others if self._takes_actors(one)}

    def name_holders(self, latest: Phase = Phase.RUNNING) -> list[Announcement]:
        """Returns the systems that can hold the names of this one's scope. They need no leader for that."""
        return [one for one in self._of_scope(latest) if one.holder_types]

    def others_are(self, *phases: Phase) -> bool:
        own = self.convention.own
        return bool(own.scope) and any(one is not own and one.phase in phases for one in self._of_scope(max(phases)))

    def _of_scope(self, latest: Phase) -> list[Announcement]:
        systems, scope = self.convention.systems.values(), self.convention.own.scope
        return [one for one in systems if one.scope == scope and self._takes_actors(one, latest)]

    def overdue(self) -> set[str]:
        """Returns the admins of this scope that have missed an announcement, so that their hosts may have died."""
        earliest, own = time.monotonic() - 1.25 * ANNOUNCE_INTERVAL, self.convention.own
        others = (one for one in self.convention.systems.values() if one is not own and one.scope == own.scope)
        return {one.admin for one in others if self._heard[one.admin] < earliest}

    def _takes_actors(self, system: Announcement, latest: Phase = Phase.RUNNING) -> bool:
        is_heard = system is self.convention.own or self._heard[system.admin] > time.monotonic() - SILENCE_TIMEOUT
        return is_heard and system.phase <= latest

    def _note(self, system: Announcement) -> None:
        known = self.convention.systems.get(system.admin)
        self._heard[system.admin] = time.monotonic()
        if system.admin == self.convention.own.admin or system == known:
            return
        self._record(system)
        if (locations := self._locations_with(system)) != self.convention.own.locations:
            self.announce(locations=locations)
        elif known is None:
            self.announce()
        if known is None:
            self._link.spawn(self._forget_at_exit(system.admin))

    def _locations_with(self, system: Announcement) -> frozenset[Location]:
        """Adds the locations by which `system` refers to this one. Only this machine knows all its IP addresses."""
        mentioned = (at for at in (*system.leaders, *system.invited) if at.port == self._port)
        return self.convention.own.locations | {at for at in mentioned if is_this_machine(at.host)}

    def _record(self, system: Announcement) -> None:
        self.convention.systems[system.admin] = system
        self._on_change(self.convention.update())

    async def _forget_at_exit(self, admin: str) -> None:
        await self._link.exit_of(admin)
        del self.convention.systems[admin], self._heard[admin]
        self._on_change(self.convention.update())

    async def _listen(self, announcements: Receiver[Pickled | Missed]) -> None:
        async for letter in announcements:
            try:
                if isinstance(letter, Pickled):
                    self._note(pickle.loads(letter.body))
            except Exception as error:
                log.error("ignored the announcement of a system that may run another release of Odeon: %r", error)

    async def _repeat(self) -> None:
        """Repairs missed announcements, and shows the others that this host is reachable."""
        lacked_leader, advice = False, _SETUP_ADVICE
        while True:
            await asyncio.sleep(ANNOUNCE_INTERVAL)
            self.announce()
            if self.convention.lacks_leader and not lacked_leader:
                text = "no convention leader is running at %s. This system joins it when it appears. %s"
                log.warning(text, " or ".join(map(str, self.convention.own.leaders)), advice)
            if not (lacked_leader := self.convention.lacks_leader):
                advice = _REMOVAL_ADVICE

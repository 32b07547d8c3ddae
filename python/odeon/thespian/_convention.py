"""Derives conventions from the announcements of all systems in the cluster. It does no I/O."""

from dataclasses import dataclass
from enum import IntEnum

from ._locations import Location


class Phase(IntEnum):
    """Systems that share names and stop together go through these in step."""

    RUNNING = 0
    DRAINING = 1
    """Its actors finish their work, for which they may need the named actors of other systems."""
    SAVING = 2
    """Its named actors exit, for which they need a quorum of the agents."""
    ENDING = 3


@dataclass(frozen=True)
class Announcement:
    admin: str
    logger: str
    capabilities: bytes
    locations: frozenset[Location]
    """The locations that mean this system."""
    leaders: tuple[Location, ...] = ()
    """Its `Convention Address.IPv4`, in the order of preference."""
    invited: frozenset[Location] = frozenset()
    """The systems that it has preregistered."""
    phase: Phase = Phase.RUNNING
    scope: str = ""
    """The prefix of its convention's names in the name directory, if it shares names."""
    holder_types: tuple[str, ...] = ()
    """The types of the holders of names that it runs. Each one is run by fewer systems than the one before."""


class Convention:
    """One system's view."""

    def __init__(self, own: Announcement) -> None:
        self._admin = own.admin
        self.systems = {own.admin: own}
        self._reported: dict[str, Announcement] = {}
        self.leader = own
        self.others: list[Announcement] = []
        """The other members of this system's convention, with the leader first."""

    @property
    def own(self) -> Announcement:
        return self.systems[self._admin]

    @property
    def registered(self) -> list[Announcement]:
        """The systems that actors are notified of. A leader sees its members, and a member sees only its leader."""
        return self.others if self.leader.admin == self._admin else [self.leader]

    @property
    def lacks_leader(self) -> bool:
        own = self.own
        return bool(own.leaders) and self.leader.admin == own.admin and own.locations.isdisjoint(own.leaders)

    def scope(self, default: str) -> str:
        """Returns the scope of the leader, whose own is `default`. A member keeps it while the leader is down."""
        own = self.own
        if self.leader.admin != own.admin:
            return self.leader.scope or own.scope
        if not own.leaders:
            return default
        known = (one.scope for one in self.systems.values() if one.scope and one.leaders == own.leaders)
        return next(known, "" if self.lacks_leader and len(own.leaders) == 1 else default)

    def by_location(self) -> dict[Location, Announcement]:
        """A restarted system replaces its predecessor, whose host may not have been declared dead yet."""
        return {location: system for system in self.systems.values() for location in system.locations}

    def update(self) -> list[tuple[Announcement, bool]]:
        """Applies a change of `systems`. Returns each system whose registration has changed, and whether it joined."""
        found = self.by_location()
        inviters = {
            found[at].admin: by for by in self.systems.values() for at in by.invited - by.locations if at in found
        }

        def leader_of(system: Announcement) -> Announcement:
            return inviters.get(system.admin) or next((found[at] for at in system.leaders if at in found), system)

        self.leader = leader_of(self.own)
        members = [one for one in self.systems.values() if one is not self.leader and leader_of(one) is self.leader]
        self.others = [system for system in (self.leader, *members) if system is not self.own]
        before, self._reported = self._reported, {system.admin: system for system in self.registered}
        left = [(system, False) for admin, system in before.items() if admin not in self._reported]
        return left + [(system, True) for admin, system in self._reported.items() if admin not in before]


def holder_type(chosen: Announcement, unfit: list[Announcement]) -> str:
    """Returns the type that lets a name move to the most systems, but to none that is unfit for its actor."""
    excluded = {name for system in unfit for name in system.holder_types}
    return next((name for name in chosen.holder_types if name not in excluded), chosen.holder_types[-1])

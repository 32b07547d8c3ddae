"""Derives conventions from the announcements of all systems in the cluster. It does no I/O."""

from dataclasses import dataclass

from ._locations import Location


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

"""The actors that have asked the admin for notifications."""

import pickle
from collections import defaultdict

from ._link import Link
from ._protocol import Pickled, Role

_EXCLUSIVE = ("dead letters", "source authority")


class Roles:
    def __init__(self, link: Link, admin: str) -> None:
        self._link, self._admin = link, admin
        self.holders: defaultdict[Role, set[str]] = defaultdict(set)

    def assign(self, role: Role, actor: str, is_enabled: bool) -> None:
        if not is_enabled:
            self.holders[role].discard(actor)
        elif role in _EXCLUSIVE:
            self.holders[role] = {actor}
        else:
            self.holders[role].add(actor)

    def holder(self, role: Role) -> str | None:
        return next(iter(self.holders[role]), None)

    def forget(self, actor: str) -> None:
        """A dead source authority keeps its role, because a system without one accepts the sources of others."""
        for role, holders in self.holders.items():
            if role != "source authority":
                holders.discard(actor)

    def notify(self, role: Role, message: object) -> None:
        for actor in self.holders[role]:
            self.tell(actor, message)

    def tell(self, actor: str, message: object) -> None:
        self._link.post(Pickled(self._admin, actor, pickle.dumps(message)))

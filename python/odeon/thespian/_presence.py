"""Lets a program know whether its actor system still takes messages."""

import functools

from ._link import Link
from ._mailbox import call
from ._protocol import Failure, Hello, Reason


class Presence:
    def __init__(self, link: Link, admin: str) -> None:
        self.is_gone = False
        self.was_shut_down = False
        """Whether it is gone at the request of a program or an actor."""
        # A watch waits for the agent to come back, but an inbox ends with its connection.
        self._connected = link.open_inbox()[1]
        try:
            doors = call(link, admin, Hello())
            closed = (functools.partial(self._door_closed, is_shutdown) for is_shutdown in (True, False))
            self._watches = list(map(link.watch, doors, closed))
        except Failure as failure:
            if failure.reason is Reason.TIMEOUT:
                raise
            self.is_gone = True
        else:
            link.reactor.when(self._connected._raw.next(), self._end)

    def _door_closed(self, is_shutdown: bool, cause: str) -> None:
        if not self.is_gone:
            self.was_shut_down, self.is_gone = is_shutdown and cause == "Stopped", True
        self._connected.close()

    def _end(self, _: object) -> None:
        self.is_gone = True
        for unwatch in self._watches:
            unwatch()


presence_of = functools.lru_cache(64)(Presence)
"""The endpoints of one process share it, because a web server may open one for each request."""

"""Detects the planned stop that leaves the cluster without a quorum.

Named actors cannot run without a quorum, not even to save. So the system whose agent is that stop has the named actors
of the other systems save first. Otherwise, stopping a cluster host by host would lose the state on the last host.
"""

import asyncio
import contextlib
from collections.abc import Sequence

from .. import _native
from .._errors import Error
from .._loop import wait
from ._limits import FLUSH_TIMEOUT
from ._protocol import QuorumEnds

Host = tuple[str, str, str, str]
"""The name, incarnation, state and role of a host, as in `odeon hosts`."""


def _voters(hosts: Sequence[Host]) -> list[tuple[str, str, str]]:
    return [(name, boot, state) for name, boot, state, role in hosts if role != "member" and state != "left"]


def quorum_loss(hosts: Sequence[Host], stopping: str) -> QuorumEnds | None:
    """A draining voter does not count for the quorum, because a stopping agent has the same state."""
    voters = _voters(hosts)
    remaining = sum(name != stopping and state == "up" for name, _, state in voters)
    losses = (QuorumEnds(name, boot) for name, boot, _ in voters if name == stopping)
    return next(losses, None) if 2 * remaining <= len(voters) else None


def may_resume(hosts: Sequence[Host], loss: QuorumEnds, is_stopping: bool) -> bool:
    """A valid lease does not show that the quorum stays, because a leader renews leases until it has exited.

    A system that is stopping may need named actors for its remaining work, and the other host waits for that.
    """
    running = [(name, boot) for name, boot, state in _voters(hosts) if state in ("up", "draining")]
    return 2 * len(running) > len(_voters(hosts)) and (is_stopping or (loss.host, loss.boot) not in running)


async def hosts_of(attachment: _native.Attachment) -> list[Host]:
    """Returns no hosts if the agent does not reply."""
    with contextlib.suppress(Error, TimeoutError):
        return await asyncio.wait_for(wait(attachment.hosts()), FLUSH_TIMEOUT)
    return []

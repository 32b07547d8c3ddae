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

_CHECK_SECONDS = 0.1

Host = tuple[str, str, str, str]
"""The name, incarnation, state and role of a host, as in `odeon hosts`."""


def quorum_loss(hosts: Sequence[Host], stopping: str) -> QuorumEnds | None:
    """A draining voter does not count for the quorum, because a stopping agent has the same state."""
    voters = [(name, boot, state) for name, boot, state, role in hosts if role != "member" and state != "left"]
    remaining = sum(name != stopping and state == "up" for name, _, state in voters)
    losses = (QuorumEnds(name, boot) for name, boot, _ in voters if name == stopping)
    return next(losses, None) if 2 * remaining <= len(voters) else None


async def hosts_of(attachment: _native.Attachment) -> list[Host]:
    """Returns no hosts if the agent does not reply."""
    with contextlib.suppress(Error, TimeoutError):
        return await asyncio.wait_for(wait(attachment.hosts()), FLUSH_TIMEOUT)
    return []


async def await_stop(attachment: _native.Attachment, loss: QuorumEnds) -> None:
    """Returns when that agent has exited, and the renewals of the lease that it has granted have arrived."""
    running = {(loss.host, loss.boot, state) for state in ("up", "draining")}
    while any(host[:3] in running for host in await hosts_of(attachment)):
        await asyncio.sleep(_CHECK_SECONDS)
    await asyncio.sleep(_CHECK_SECONDS)

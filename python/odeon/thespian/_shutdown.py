"""The steps with which an admin ends its actors and workers."""

import asyncio
import contextlib

from thespian.actors import ActorExitRequest

from ._convention import Phase
from ._discovery import Discovery
from ._holder import Services
from ._holders import Holders
from ._limits import DRAIN_TIMEOUT, FLUSH_TIMEOUT, HURRY_AFTER, SHUTDOWN_TIMEOUT
from ._link import log
from ._pool import Pool
from ._protocol import CountHandled
from ._roles import Roles

_CHECK_SECONDS = 0.005
_QUIET_SECONDS = 0.2


class Shutdown:
    def __init__(self, services: Services, pool: Pool, roles: Roles, discovery: Discovery, holders: Holders) -> None:
        self._link, self._placement = services.link, services.placement
        self._pool, self._roles, self._discovery, self._holders = pool, roles, discovery, holders

    async def run(self, drains: bool) -> None:
        self._discovery.announce(phase=Phase.DRAINING)
        drained = self._link.loop.time() + DRAIN_TIMEOUT
        if drains and not self._holders.are_paused:
            await self._drain()
        self._discovery.announce(phase=Phase.SAVING)
        await self._await_others(drained - self._link.loop.time(), Phase.DRAINING)
        await self._holders.close()
        self._discovery.announce(phase=Phase.ENDING)
        others = self._await_others(SHUTDOWN_TIMEOUT, Phase.DRAINING, Phase.SAVING)
        await asyncio.gather(self._stop_actors(drains), others)
        await self._stop_workers()

    async def _await_others(self, timeout: float, *phases: Phase) -> None:
        deadline = self._link.loop.time() + timeout
        while self._discovery.others_are(*phases) and self._link.loop.time() < deadline:
            await asyncio.sleep(_CHECK_SECONDS)

    async def _drain(self) -> None:
        """Waits until the actors have no work, because a troupe drops its queue at an `ActorExitRequest`."""
        before: list[object] | None = None
        try:
            async with asyncio.timeout(DRAIN_TIMEOUT):
                while (counts := await self._count_handled()) != before or None in counts:
                    before = counts
                    await asyncio.sleep(_QUIET_SECONDS)
        except TimeoutError:
            log.warning("the system continues to stop, although actors still have work after %.0f s", DRAIN_TIMEOUT)

    async def _count_handled(self) -> list[object]:
        # The systems that keep running also keep the named actors busy.
        with_names = not self._discovery.name_holders()
        workers = [one for one in self._pool.workers.values() if one.actors and (with_names or not one.has_names)]
        calls = [self._link.call(worker.address, CountHandled()) for worker in workers if worker.address]
        return list(await asyncio.gather(*calls, return_exceptions=True))

    async def await_workers(self) -> None:
        """Without an agent, each worker lets its actors exit by itself."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SHUTDOWN_TIMEOUT):
                while self._pool.workers:
                    await asyncio.sleep(_CHECK_SECONDS)

    async def _stop_actors(self, hurries: bool) -> None:
        for address in self._placement.actors if hurries else ():
            self._link.loop.call_later(HURRY_AFTER, self._placement.hurry, address)
        asked: set[str] = set()
        try:
            async with asyncio.timeout(SHUTDOWN_TIMEOUT):
                while self._placement.actors or self._placement.starting:
                    for actor in set(self._placement.top_level()) - asked:
                        asked.add(actor)
                        self._roles.tell(actor, ActorExitRequest())
                    await asyncio.sleep(_CHECK_SECONDS)
        except TimeoutError:
            classes = ", ".join(sorted({str(placed.create.cls) for placed in self._placement.actors.values()}))
            log.error("killing the actors that have not exited within %.0f s: %s", SHUTDOWN_TIMEOUT, classes)

    async def _stop_workers(self) -> None:
        """The supervisor kills those that remain."""
        self._pool.retire_all()
        try:
            async with asyncio.timeout(FLUSH_TIMEOUT):
                while any(not worker.actors for worker in self._pool.workers.values()):
                    await asyncio.sleep(_CHECK_SECONDS)
        except TimeoutError:
            log.error("killing the threads that actors have left running for %.0f s", FLUSH_TIMEOUT)

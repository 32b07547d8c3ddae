"""Creates a system's actors, here or elsewhere in the convention, and keeps track of them and their global names."""

import asyncio
import pickle
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from ._discovery import Discovery
from ._link import Link, log
from ._pool import Pool, Worker
from ._protocol import Create, Created, Failure, FetchSource, Reason, Source, Start
from ._sources import Sources

_START_ATTEMPTS = 2
"""There are no more, because the import of the class may be what kills the workers."""


@dataclass(frozen=True)
class Placed:
    create: Create
    worker: Worker | None
    """It is `None` for a top-level actor of this system that runs in another one."""
    watch: asyncio.Task[None]


class Placement:
    def __init__(
        self, link: Link, pool: Pool, sources: Sources, discovery: Discovery, on_exit: Callable[[str], None]
    ) -> None:
        self._link, self._pool, self._sources, self._discovery, self._on_exit = link, pool, sources, discovery, on_exit
        self._convention = discovery.convention
        self.actors: dict[str, Placed] = {}
        self.names: dict[Any, str] = {}
        self._naming: dict[Any, asyncio.Task[Created]] = {}
        self.starting = 0

    def top_level(self) -> list[str]:
        """Returns the actors that no other actor of this system would stop."""

        def has_parent(create: Create) -> bool:
            return not create.global_name and create.creator in self.actors

        return [address for address, placed in self.actors.items() if not has_parent(placed.create)]

    async def create(self, create: Create, shares_names: bool) -> Created:
        name, leader = create.global_name, self._convention.leader
        if not name:
            return await self._place(create)
        if shares_names and not create.origin and self._convention.lacks_leader:
            raise Failure(Reason.SYSTEM, "the convention's leader keeps the global names, and it is not running")
        if shares_names and not create.origin and leader is not self._convention.own:
            return await self._forward(leader.admin, create, may_forward=True)
        if name in self.names:
            return Created(self.names[name], is_new=False)
        if name in self._naming:
            return replace(await self._naming[name], is_new=False)
        self._naming[name] = self._link.spawn(self._place(create))
        try:
            return await self._naming[name]
        finally:
            del self._naming[name]

    async def _place(self, create: Create) -> Created:
        result = await self._start_here(create, await self._source_of(create))
        if isinstance(result, Created):
            return result
        failure = Failure(Reason.UNFIT, "No compatible ActorSystem could be found")
        for admin in result:
            try:
                created = await self._forward(admin, create, may_forward=False)
            except Failure as refusal:
                log.info("the system %s has not created %s: %s", admin, create.cls, refusal)
                failure = failure if refusal.reason in (Reason.GONE, Reason.UNFIT) else refusal
                continue
            if create.global_name or not create.creator:
                self._record(created.address, create, None)
            return created
        raise failure

    async def _forward(self, admin: str, create: Create, may_forward: bool) -> Created:
        forwarded = replace(create, creators_worker=None, origin=self._convention.own.admin, may_forward=may_forward)
        created: Created = await self._link.call(admin, forwarded)
        return created

    def _creators_worker(self, create: Create) -> Worker | None:
        """Returns the creator's worker if it has the requested source."""
        worker = self._pool.workers.get(create.creators_worker or 0)
        return worker if worker and worker.digest == create.digest else None

    async def _source_of(self, create: Create) -> Source | None:
        if not create.digest:
            return None
        # An actor can create children after its source was unloaded.
        if worker := self._creators_worker(create):
            return worker.source
        if create.origin and create.digest not in self._sources:
            capabilities = pickle.loads(self._convention.own.capabilities)
            allowed = str(capabilities.get("AllowRemoteActorSources", "yes")).lower()
            if allowed != "yes" and not (allowed == "leaderonly" and create.origin == self._convention.leader.admin):
                raise Failure(Reason.UNFIT, "its AllowRemoteActorSources excludes this source")
            self._sources.adopt(await self._link.call(create.origin, FetchSource(create.digest)))
        return await self._sources.get(create.digest)

    async def _start_here(self, create: Create, source: Source | None) -> Created | list[str]:
        """Returns the admins of the systems that are fit for the actor, if this one is not."""
        self.starting += 1
        try:
            # When one worker dies, the parents replace its actors before its exit is known here.
            for _ in range(_START_ATTEMPTS):
                required = self._creators_worker(create) if create.cls.identity else None
                worker = await self._pool.acquire(str(create.cls), source, required)
                try:
                    return await self._start_in(worker, create)
                except Failure as failure:
                    if failure.reason is not Reason.GONE:
                        raise
                    self._pool.retire(worker)
            raise Failure(Reason.SYSTEM, f"a worker process exited while it loaded {create.cls}")
        finally:
            self.starting -= 1

    async def _start_in(self, worker: Worker, create: Create) -> Created | list[str]:
        others = self._discovery.candidates() if create.may_forward else {}
        start = Start(create, self._convention.own.capabilities, others)
        try:
            # An import cannot be cancelled, so after a timeout the actor would start without being recorded.
            result: Created | list[str] = await self._link.call(worker.address, start, has_timeout=False)
        except Failure:
            self._pool.release(worker, str(create.cls))
            raise
        if isinstance(result, Created):
            self._record(result.address, create, worker)
        else:
            self._pool.release(worker, str(create.cls))
        return result

    def _record(self, address: str, create: Create, worker: Worker | None) -> None:
        self.actors[address] = Placed(create, worker, self._link.spawn(self._watch(address)))
        if create.global_name:
            self.names[create.global_name] = address

    async def _watch(self, address: str) -> None:
        await self._link.exit_of(address)
        self.exited(address)

    def exited(self, address: str) -> None:
        if (placed := self.actors.pop(address, None)) is None:
            return
        placed.watch.cancel()
        self.names.pop(placed.create.global_name, None)
        if placed.worker:
            self._pool.release(placed.worker, str(placed.create.cls))
        self._on_exit(address)

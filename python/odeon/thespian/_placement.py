"""Creates a system's actors, here or elsewhere in the convention, and keeps track of them and their global names."""

import asyncio
import pickle
from dataclasses import dataclass, replace
from typing import Any

from ._async_link import AsyncLink
from ._discovery import Discovery
from ._link import log
from ._monitor import Monitor
from ._pool import Pool, Worker
from ._protocol import ChildExited, Create, Created, Failure, FetchSource, Hurry, Reason, Source, Start, control
from ._roles import Roles
from ._sources import Sources

_START_ATTEMPTS = 2
"""There are no more, because the import of the class may be what kills the workers."""


@dataclass(frozen=True)
class Placed:
    create: Create
    worker: Worker | None
    """It is `None` for a top-level actor of this system that runs in another one."""
    exit: asyncio.Future[None]
    """It is done when the actor has exited."""


class Placement:
    def __init__(
        self, link: AsyncLink, pool: Pool, sources: Sources, discovery: Discovery, monitor: Monitor, roles: Roles
    ) -> None:
        self._link, self._pool, self._sources, self._discovery = link, pool, sources, discovery
        self._monitor, self._roles = monitor, roles
        self._convention = discovery.convention
        self.actors: dict[str, Placed] = {}
        self.names: dict[Any, str] = {}
        self._naming: dict[Any, asyncio.Task[Created]] = {}
        self.starting = 0
        self._unrecorded_exits: set[str] = set()
        """An actor can exit before the admin has read that it has started."""

    def top_level(self) -> list[str]:
        """Returns the actors that no other actor of this system would stop."""

        def has_parent(create: Create) -> bool:
            return not create.global_name and create.creator in self.actors

        return [address for address, placed in self.actors.items() if not has_parent(placed.create)]

    async def create(self, create: Create) -> Created:
        """Creates an actor, unless this system has one with its name."""
        if not (name := create.global_name) or create.alias:
            return await self._place(create)
        if name in self.names:
            return Created(self.names[name], is_new=False)
        if name in self._naming:
            return replace(await self._naming[name], is_new=False)
        self._naming[name] = self._link.spawn(self._place(create))
        try:
            return await self._naming[name]
        finally:
            del self._naming[name]

    async def fit_systems(self, create: Create, systems: dict[str, bytes]) -> list[str]:
        """Returns the admins of those systems whose capabilities suit the actor."""
        result = await self._start_here(create, systems)
        assert isinstance(result, list)
        return result

    async def _place(self, create: Create) -> Created:
        result = await self._start_here(create)
        if isinstance(result, Created):
            return result
        failure = Failure(Reason.UNFIT, "No compatible ActorSystem could be found")
        for admin in result:
            try:
                created = await self._forward(admin, create)
            except Failure as refusal:
                log.info("the system %s has not created %s: %s", admin, create.cls, refusal)
                failure = failure if refusal.reason in (Reason.GONE, Reason.UNFIT) else refusal
                continue
            if create.global_name or not create.creator:
                self._record(created.address, create, None)
            return created
        raise failure

    async def _forward(self, admin: str, create: Create) -> Created:
        forwarded = replace(create, creators_worker=None, origin=self._convention.own.admin, may_forward=False)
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

    async def _start_here(self, create: Create, trial: dict[str, bytes] | None = None) -> Created | list[str]:
        """Returns the admins of the systems that are fit for the actor, if this one is not or this is a trial."""
        source = await self._source_of(create)
        self.starting += 1
        try:
            # When one worker dies, the parents replace its actors before its exit is known here.
            for _ in range(_START_ATTEMPTS):
                required = self._creators_worker(create) if create.cls.identity else None
                worker = await self._pool.acquire(str(create.cls), source, create.alias is not None, required)
                try:
                    return await self._start_in(worker, create, trial)
                except Failure as failure:
                    if failure.reason is not Reason.GONE:
                        raise
                    self._pool.retire(worker)
            raise Failure(Reason.SYSTEM, f"a worker process exited while it loaded {create.cls}")
        finally:
            self.starting -= 1
            if not self.starting:
                self._unrecorded_exits.clear()

    async def _start_in(self, worker: Worker, create: Create, trial: dict[str, bytes] | None) -> Created | list[str]:
        others = trial or (self._discovery.candidates() if create.may_forward else {})
        is_alone = not worker.is_shared and worker.actors.total() == 1
        start = Start(create, self._convention.own.capabilities, others, is_alone, trial is not None)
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
        ended = self._link.loop.create_future() if worker else self._link.spawn(self._watch(address))
        self.actors[address] = Placed(create, worker, ended)
        if address in self._unrecorded_exits:
            self._unrecorded_exits.remove(address)
            self._link.loop.call_soon(self.exited, address)
        elif worker and worker.exit:
            self._link.loop.call_soon(self.worker_exited, worker)
        if create.global_name:
            self.names[create.global_name] = create.alias or address
        if worker and not create.alias:
            self._monitor.add(address, create, worker.pid)

    async def _watch(self, address: str) -> None:
        await self._link.exit_of(address)
        self.exited(address)

    def hurry(self, address: str) -> None:
        if (placed := self.actors.get(address)) and placed.worker:
            self._link.post(control(placed.worker.address, Hurry(address)))

    def worker_exited(self, worker: Worker) -> None:
        for address, placed in list(self.actors.items()) if worker.actors else ():
            if placed.worker is worker:
                self.exited(address)
                if placed.create.creator:
                    self._link.post(control(placed.create.creator, ChildExited(address)))

    def exited(self, address: str) -> None:
        if (placed := self.actors.pop(address, None)) is None:
            if self.starting:
                self._unrecorded_exits.add(address)
            return
        placed.exit.cancel()
        self.names.pop(placed.create.global_name, None)
        if placed.worker:
            self._pool.release(placed.worker, str(placed.create.cls))
        self._monitor.remove(address)
        self._roles.forget(placed.create.alias or address)

"""The worker processes of a system, as its admin sees them."""

import asyncio
import dataclasses
import itertools
import pickle
import socket
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from ._limits import ACTORS_PER_WORKER, WORKERS_MAX
from ._link import Link, log
from ._protocol import Failure, Reason, Shutdown, Source, control

CHANNEL_BYTES = 4096
"""The size limit of a message between the admin and the supervisor."""


@dataclass
class Worker:
    number: int
    source: Source | None = None
    """A loaded source has its own workers, because its importer answers every import of a process."""
    actors: Counter[str] = field(default_factory=Counter)
    """The number of actors of each class, including those that are starting."""
    address: str = ""
    is_settled: asyncio.Event = field(default_factory=asyncio.Event)
    """It is set when the worker has connected or has exited."""
    is_retired: bool = False
    exit: str = ""

    @property
    def digest(self) -> str | None:
        return self.source.digest if self.source else None


def choose(workers: Iterable[Worker], processes: int, cls: str, digest: str | None) -> Worker | None:
    """Spreads the actors of each class, so that a troupe uses all cores. Returns `None` if a new worker is better."""
    eligible = [worker for worker in workers if worker.digest == digest and not worker.is_retired]
    with_room = [worker for worker in eligible if worker.actors.total() < ACTORS_PER_WORKER]
    best = min(with_room, key=lambda worker: (worker.actors[cls], worker.actors.total()), default=None)
    return None if best and best.actors and len(with_room) < processes else best


class Pool:
    def __init__(self, link: Link, supervisor: socket.socket, processes: int | None, admin: str, logger: str) -> None:
        self._link, self._supervisor, self._processes = link, supervisor, processes
        self._admin, self._logger = admin, logger
        self._numbers = itertools.count(1)
        self._sending = asyncio.Lock()
        self.workers: dict[int, Worker] = {}
        supervisor.setblocking(False)

    async def acquire(self, cls: str, source: Source | None, worker: Worker | None = None) -> Worker:
        """Reserves a place for an actor in a connected worker, until `release`."""
        if worker is None and self._processes:
            worker = choose(self.workers.values(), self._processes, cls, source.digest if source else None)
        if worker is not None:
            worker.actors[cls] += 1
        elif len(self.workers) >= WORKERS_MAX:
            raise Failure(Reason.SYSTEM, f"the system has reached its limit of {WORKERS_MAX} worker processes")
        else:
            worker = Worker(next(self._numbers), source, Counter([cls]))
            self.workers[worker.number] = worker
            async with self._sending:
                request = pickle.dumps((worker.number, self._admin, self._logger))
                await self._link.loop.sock_sendall(self._supervisor, request)
        await worker.is_settled.wait()
        if not worker.address:
            raise Failure(Reason.SYSTEM, worker.exit)
        return worker

    def release(self, worker: Worker, cls: str) -> None:
        worker.actors -= Counter([cls])
        if worker.actors:
            return
        shared = sum(other.source is None and not other.is_retired for other in self.workers.values())
        if worker.source or shared > (self._processes or 0):
            self.retire(worker)

    def retire(self, worker: Worker) -> None:
        """The worker gets no more actors, and exits after its last one."""
        worker.is_retired = True
        if worker.address and not worker.exit:
            self._link.post(control(worker.address, Shutdown()))

    def connected(self, number: int, address: str) -> None:
        if worker := self.workers.get(number):
            worker.address = address
            worker.is_settled.set()
            if worker.source:
                self._link.post(control(address, dataclasses.replace(worker.source, original=b"")))
            if worker.is_retired:
                self.retire(worker)

    def broadcast(self, message: object) -> None:
        for worker in self.workers.values():
            if worker.address and not worker.is_retired:
                self._link.post(control(worker.address, message))

    async def follow_supervisor(self) -> None:
        """Returns when the supervisor has exited."""
        while report := await self._link.loop.sock_recv(self._supervisor, CHANNEL_BYTES):
            number, has_failed, text = pickle.loads(report)
            worker = self.workers.pop(number)
            worker.exit = text
            worker.is_settled.set()
            if has_failed:
                log.error("%s. Its actors and their queued messages are lost", text)
        log.error("the actor system is shutting down, because its supervisor process was killed")
        self.broadcast(Shutdown())
        self.workers.clear()

"""The worker processes of a system, as its admin sees them."""

import asyncio
import contextlib
import dataclasses
import itertools
import os
import pickle
import signal
import socket
from collections import Counter, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from ._async_link import AsyncLink
from ._budget import shortage
from ._limits import ACTORS_PER_WORKER, SPARE_WORKERS, SPARE_WORKERS_MIN, SPARES_KEPT, SPARES_WAIT, WORKERS_MAX
from ._link import log
from ._protocol import Failure, Reason, Shutdown, Source, control
from ._settings import Processes

_BURST_SECONDS = 0.1
CHANNEL_BYTES = 4096
"""The size limit of a message between the admin and the supervisor."""


@dataclass(eq=False)
class Worker:
    number: int
    source: Source | None = None
    """A loaded source has its own workers, because its importer answers every import of a process."""
    actors: Counter[str] = field(default_factory=Counter)
    """The number of actors of each class, including those that are starting."""
    is_shared: bool = False
    has_names: bool = False
    """Actors with a name in the whole convention have their own workers, which are killed if the names are lost."""
    address: str = ""
    pid: int = 0
    is_settled: asyncio.Event = field(default_factory=asyncio.Event)
    """It is set when the worker has connected or has exited."""
    is_retired: bool = False
    exit: str = ""

    @property
    def digest(self) -> str | None:
        return self.source.digest if self.source else None

    def kill(self) -> None:
        self.is_retired = True
        if self.pid and not self.exit:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)


def choose(workers: Iterable[Worker], processes: int, cls: str, digest: str | None) -> Worker | None:
    """Spreads the actors of each class, so that a troupe uses all cores. Returns `None` if a new worker is better."""
    eligible = [worker for worker in workers if worker.digest == digest and not worker.is_retired]
    with_room = [worker for worker in eligible if worker.actors.total() < ACTORS_PER_WORKER]
    best = min(with_room, key=lambda worker: (worker.actors[cls], worker.actors.total()), default=None)
    return None if best and best.actors and len(with_room) < processes else best


class Pool:
    def __init__(
        self, link: AsyncLink, supervisor: socket.socket, processes: Processes, admin: str, logger: str
    ) -> None:
        self._link, self._supervisor, self._processes = link, supervisor, processes
        self._admin, self._logger = admin, logger
        self._numbers = itertools.count(1)
        self._sending = asyncio.Lock()
        self.workers: dict[int, Worker] = {}
        self._spares: deque[Worker] = deque()
        self._exclusive: set[Worker] = set()
        self.keeps_spares, self._spares_wanted = True, 0
        self._next_step: asyncio.TimerHandle | None = None
        supervisor.setblocking(False)

    async def acquire(self, cls: str, source: Source | None, has_name: bool, worker: Worker | None = None) -> Worker:
        """Reserves a place for an actor in a connected worker, until `release`."""
        worker = worker or self._choose(cls, source, has_name)
        worker.actors[cls] += 1
        await worker.is_settled.wait()
        if worker.address:
            return worker
        if all(self._processes) and (running := self._share_running(cls, source, has_name)):
            return await self.acquire(cls, source, has_name, running)
        raise self._refusal(cls, f"{worker.exit}, so the host may have reached its limit of processes or connections")

    def _refusal(self, cls: str, cause: str) -> Failure:
        text = f"cannot start a process for a new {cls}: {cause}"
        if not self._processes.shared:
            text += (
                f". This system has {len(self._exclusive)} actors with a process each. Stop some of them, or set "
                "ODEON_THESPIAN_PROCESSES=cores if the actors can share processes and their module variables"
            )
        return Failure(Reason.SYSTEM, text)

    def _reached_limit(self) -> str | None:
        """Describes the limit that allows no further process."""
        if len(self.workers) >= WORKERS_MAX:
            return f"the system has reached its limit of {WORKERS_MAX} worker processes"
        if self._processes.shared:
            return None
        return shortage(1 + sum(not worker.is_settled.is_set() for worker in self.workers.values()))

    def _share_running(self, cls: str, source: Source | None, has_name: bool) -> Worker | None:
        """No new process could start, for example because other systems have used up the agent's connections."""
        running = [one for one in self.workers.values() if one.address and one.actors and one.has_names == has_name]
        if worker := choose(running, 0, cls, source.digest if source else None):
            log.warning("a new %s shares the process %d, because no further process could start", cls, worker.pid)
        return worker

    def _choose(self, cls: str, source: Source | None, has_name: bool) -> Worker:
        own, shared = self._processes
        is_shared = shared > 0 and len(self._exclusive) >= own
        if is_shared and (found := choose(self._shared(has_name), shared, cls, source.digest if source else None)):
            return found
        if not self._spares and (limit := self._reached_limit()):
            raise self._refusal(cls, limit)
        worker = self._spares.popleft() if self._spares else self._fork()
        worker.source, worker.is_shared, worker.has_names = source, is_shared, has_name
        self._send_source(worker)
        if not is_shared:
            self._exclusive.add(worker)
        self._replace_spare()
        return worker

    def _shared(self, has_names: bool) -> list[Worker]:
        return [one for one in self.workers.values() if one.is_shared and one.has_names == has_names]

    def _replace_spare(self) -> None:
        """During a burst, the processors are better spent on the actors that are being created."""
        self._fork_spares(SPARE_WORKERS_MIN)
        self._then(_BURST_SECONDS, self.fill_spares)

    def fill_spares(self) -> None:
        self._fork_spares(SPARE_WORKERS)
        self._then(SPARES_KEPT, self._trim_spares)

    def _trim_spares(self) -> None:
        while len(self._spares) > SPARE_WORKERS_MIN:
            self.retire(self._spares.pop())

    def _then(self, delay: float, step: Callable[[], None]) -> None:
        if self._next_step:
            self._next_step.cancel()
        self._next_step = self._link.loop.call_later(delay, step)

    async def await_spares(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SPARES_WAIT):
                while starting := self._starting_spares():
                    await starting[0].is_settled.wait()

    def _starting_spares(self) -> list[Worker]:
        return [worker for worker in self._spares if not worker.is_settled.is_set()]

    def _fork_spares(self, count: int) -> None:
        """Only a few start at a time, so that they do not crowd out the running actors."""
        self._spares_wanted = count
        count = min(count, len(self._spares) + SPARE_WORKERS_MIN - len(self._starting_spares()))
        wanted = min(count, self._processes.own - len(self._exclusive)) if self.keeps_spares else 0
        while len(self._spares) < wanted and not self._reached_limit():
            self._spares.append(self._fork())

    def _fork(self) -> Worker:
        worker = Worker(next(self._numbers))
        self.workers[worker.number] = worker
        self._link.spawn(self._ask_supervisor(pickle.dumps((worker.number, self._admin, self._logger))))
        return worker

    async def _ask_supervisor(self, request: bytes) -> None:
        async with self._sending:
            with contextlib.suppress(ConnectionError):  # `follow_supervisor` reports that.
                await self._link.loop.sock_sendall(self._supervisor, request)

    def _send_source(self, worker: Worker) -> None:
        if worker.source and worker.address:
            self._link.post(control(worker.address, dataclasses.replace(worker.source, original=b"")))

    def release(self, worker: Worker, cls: str) -> None:
        worker.actors -= Counter([cls])
        if not worker.actors and not self._is_reusable(worker):
            self.retire(worker)

    def _is_reusable(self, worker: Worker) -> bool:
        if worker.source or not worker.is_shared:
            return False
        alike = [other for other in self._shared(worker.has_names) if not other.source and not other.is_retired]
        return len(alike) <= self._processes.shared

    def retire_all(self) -> None:
        self.keeps_spares = False
        for worker in self.workers.values():
            if worker in self._spares and worker.pid:
                worker.kill()
            else:
                self.retire(worker)

    def retire(self, worker: Worker) -> None:
        """The worker gets no more actors, and exits after its last one."""
        was_retired, worker.is_retired = worker.is_retired, True
        self._exclusive.discard(worker)
        if worker.address and not worker.exit and not was_retired:
            self._link.post(control(worker.address, Shutdown()))

    def connected(self, number: int, address: str, pid: int) -> None:
        if worker := self.workers.get(number):
            worker.address, worker.pid = address, pid
            worker.is_settled.set()
            self._send_source(worker)
            if worker.is_retired:
                self._link.post(control(address, Shutdown()))
            self._fork_spares(self._spares_wanted)

    def broadcast(self, message: object) -> None:
        for worker in self.workers.values():
            if worker.address and not worker.is_retired:
                self._link.post(control(worker.address, message))

    async def follow_supervisor(self, on_exit: Callable[[Worker], None]) -> None:
        """Returns when the supervisor has exited."""
        while report := await self._link.loop.sock_recv(self._supervisor, CHANNEL_BYTES):
            number, has_failed, text = pickle.loads(report)
            worker = self.workers.pop(number)
            worker.exit = text
            worker.is_settled.set()
            self._exclusive.discard(worker)
            if worker in self._spares:
                self._spares.remove(worker)
            elif has_failed:
                log.error("%s. Its actors and their queued messages are lost", text)
            on_exit(worker)
        log.error("the actor system is shutting down, because its supervisor process was killed")
        self.broadcast(Shutdown())
        self.workers.clear()

"""The admin of an actor system, which serves the requests of programs, actors and other admins."""

import asyncio
import pickle
import socket
from typing import Any

from thespian import actors
from thespian.actors import ActorAddress

from . import _protocol as protocol
from ._convention import Announcement
from ._discovery import Discovery
from ._limits import FLUSH_TIMEOUT, REQUEST_TIMEOUT, SHUTDOWN_TIMEOUT
from ._link import Link, log
from ._locations import Location, this_machine
from ._logging import Collector
from ._placement import Placement
from ._pool import Pool
from ._protocol import Failure, Reason, control
from ._roles import Roles
from ._settings import Settings
from ._sources import Sources

_SHUTDOWN_CHECK_SECONDS = 0.005


class Admin:
    def __init__(self, link: Link, settings: Settings, supervisor: socket.socket, collector: Collector) -> None:
        self._link, self._settings, self._collector = link, settings, collector
        self.address, self._inbox = link.open_inbox()
        self.is_closing = asyncio.Event()
        self._has_agent = True
        self._capabilities = settings.capabilities
        here = frozenset([Location(this_machine(), settings.port or 0)])
        own = Announcement(self.address, collector.address, pickle.dumps(self._capabilities), here, settings.leaders)
        self._roles = Roles(link, self.address)
        self._sources = Sources(self._roles)
        self._discovery = Discovery(link, settings.port, own, self._convention_changed)
        self._convention = self._discovery.convention
        self._pool = Pool(link, supervisor, settings.processes, self.address, collector.address)
        self._placement = Placement(link, self._pool, self._sources, self._discovery, self._roles.forget)

    async def start(self) -> None:
        await self._discovery.start()

    async def run(self) -> None:
        for vital in (self._serve(), self._pool.follow_supervisor()):
            self._link.spawn(vital).add_done_callback(lambda _: self.is_closing.set())
        await self.is_closing.wait()
        if not self._has_agent:
            return log.error("the actor system has ended, because its agent has stopped or its host was declared dead")
        await self._stop_actors()
        await self._stop_workers()

    async def _serve(self) -> None:
        async for letter in self._inbox:
            try:
                message = pickle.loads(letter.body)
                if letter.sender:
                    self._on_thespian_message(letter.sender, message)
                elif isinstance(message, protocol.Request):
                    self._link.spawn(self._reply(message))
                else:
                    self._on_notification(message)
            except Exception:
                log.exception("the admin failed to handle a message")
            # A new task begins before the next message is read, which keeps their order.
            await asyncio.sleep(0)
        self._has_agent = False

    def _on_thespian_message(self, sender: str, message: object) -> None:
        if isinstance(message, actors.ValidatedSource):
            self._sources.validated(sender, message)
        elif isinstance(message, actors.Thespian_StatusReq):
            self._roles.tell(sender, self._status())

    def _on_notification(self, message: object) -> None:
        match message:
            case protocol.DeadLetter():
                if handler := self._roles.holder("dead letters"):
                    self._link.post(control(handler, message))
            case protocol.ChildExited(actor):
                self._placement.exited(actor)
            case protocol.WorkerReady(number, address):
                self._pool.connected(number, address)
            case protocol.SetRole():
                self._set_role(message)
            case protocol.UnloadSource(digest):
                self._sources.unload(digest)
            case protocol.Shutdown():
                self.is_closing.set()

    async def _reply(self, request: protocol.Request) -> None:
        try:
            reply = await self._on_request(request.message)
        except Failure as failure:
            reply = failure
        except Exception as error:
            reply = Failure(Reason.SYSTEM, f"{type(error).__name__}: {error}")
        self._link.post(control(request.reply_to, reply))

    async def _on_request(self, request: object) -> object:
        match request:
            case protocol.Hello() | protocol.Create() if self.is_closing.is_set():
                raise Failure(Reason.GONE, "the actor system is shutting down")
            case protocol.Create():
                return await self._create(request)
            case protocol.SetCapability(name, value):
                self._set_capability(name, value)
            case protocol.Invite(system, is_invited):
                self._discovery.invite(system, is_invited)
            case protocol.FindAdmin(location):
                if (found := self._convention.by_location().get(location)) is None:
                    raise Failure(Reason.SYSTEM, f"no actor system is known at {location}")
                return found.admin
            case protocol.LoadSource(digest, original, info):
                self._sources.load(digest, original, info)
            case protocol.FetchSource(digest):
                return await self._sources.get(digest)
            case protocol.UnloadSource(digest):
                self._sources.unload(digest)
                for other in self._convention.others:
                    self._link.post(control(other.admin, request))
        return None

    async def _create(self, request: protocol.Create) -> protocol.Created:
        deadline = self._link.loop.time() + REQUEST_TIMEOUT
        created = await self._placement.create(request, self._settings.shares_names)
        if self._link.loop.time() > deadline and not request.global_name:
            log.warning("stopping a new %s, because its createActor has timed out", request.cls)
            self._roles.tell(created.address, actors.ActorExitRequest())
        return created

    def _set_capability(self, name: Any, value: Any) -> None:
        changed = {**self._capabilities, name: value}
        if value is None:
            del changed[name]
        if changed != self._capabilities:
            self._discovery.announce(capabilities=pickle.dumps(changed))
            self._capabilities = changed
            self._pool.broadcast(protocol.CapabilitiesChanged(self._convention.own.capabilities))

    def _set_role(self, request: protocol.SetRole) -> None:
        self._roles.assign(request.role, request.actor, request.is_enabled)
        if request.is_enabled and request.role == "source changes":
            for source in self._sources.loaded.values():
                self._roles.tell(request.actor, actors.LoadedSource(source.digest, source.info))
        if request.is_enabled and request.role == "convention changes":
            for system in self._convention.registered:
                self._roles.tell(request.actor, _convention_update(system, True))

    def _convention_changed(self, changes: list[tuple[Announcement, bool]]) -> None:
        self._collector.leader = self._convention.leader.logger
        for system, has_joined in changes:
            self._roles.notify("convention changes", _convention_update(system, has_joined))

    def _status(self) -> object:
        def address(text: str | None) -> ActorAddress | None:
            return ActorAddress(text) if text else None

        convention, roles = self._convention, self._roles
        leader = None if convention.leader is convention.own else address(convention.leader.admin)
        status = actors.Thespian_SystemStatus(
            address(self.address), leader, self._capabilities, self.is_closing.is_set()
        )
        status.childActors = [address(actor) for actor in self._placement.top_level()]
        status.globalActors = {name: address(actor) for name, actor in self._placement.names.items()}
        status.conventionAttendees = [(address(system.admin), "connected") for system in convention.registered]
        status.notifyAddresses = [address(actor) for actor in roles.holders["convention changes"]]
        status.deadLetterHandler = address(roles.holder("dead letters"))
        status.sourceAuthority = address(roles.holder("source authority"))
        status.loadedSources = [(source.digest, source.info) for source in self._sources.loaded.values()]
        return status

    async def _stop_actors(self) -> None:
        asked: set[str] = set()
        try:
            async with asyncio.timeout(SHUTDOWN_TIMEOUT):
                while self._placement.actors or self._placement.starting:
                    for actor in set(self._placement.top_level()) - asked:
                        asked.add(actor)
                        self._roles.tell(actor, actors.ActorExitRequest())
                    await asyncio.sleep(_SHUTDOWN_CHECK_SECONDS)
        except TimeoutError:
            classes = ", ".join(sorted({str(placed.create.cls) for placed in self._placement.actors.values()}))
            log.error("killing the actors that have not exited within %.0f s: %s", SHUTDOWN_TIMEOUT, classes)

    async def _stop_workers(self) -> None:
        """The supervisor kills those that remain."""
        for worker in self._pool.workers.values():
            self._pool.retire(worker)
        try:
            async with asyncio.timeout(FLUSH_TIMEOUT):
                while any(not worker.actors for worker in self._pool.workers.values()):
                    await asyncio.sleep(_SHUTDOWN_CHECK_SECONDS)
        except TimeoutError:
            log.error("killing the threads that actors have left running for %.0f s", FLUSH_TIMEOUT)


def _convention_update(system: Announcement, has_joined: bool) -> object:
    capabilities = None
    try:
        capabilities = pickle.loads(system.capabilities)
    except Exception as error:
        log.error("cannot read the capabilities of the system %s: %r", system.admin, error)
    return actors.ActorSystemConventionUpdate(ActorAddress(system.admin), capabilities, has_joined)

"""The admin of an actor system, which serves the requests of programs, actors and other admins."""

import asyncio
import contextlib
import functools
import pickle
import socket
from typing import Any

from thespian import actors
from thespian.actors import ActorAddress

from .. import _native
from .._errors import Protocol
from .._loop import wait
from . import _protocol as protocol
from ._async_link import AsyncLink
from ._attachment import attached
from ._backlogs import Backlogs
from ._convention import Announcement, Phase
from ._discovery import Discovery
from ._holder import Services
from ._holders import Holders
from ._limits import REQUEST_TIMEOUT
from ._link import log
from ._locations import Location, this_machine
from ._logging import Collector
from ._monitor import Monitor
from ._names import Names
from ._placement import Placement
from ._pool import Pool
from ._port import listening
from ._protocol import Failure, Reason, control
from ._roles import Roles
from ._settings import Settings
from ._shared import Shared
from ._shutdown import Shutdown
from ._sources import Sources


class Admin:
    def __init__(self, link: AsyncLink, settings: Settings, shared: Shared, supervisor: socket.socket) -> None:
        self._link, self._settings = link, settings
        self.address, self._inbox = link.open_inbox()
        self._doors = dict(link.open_inbox() for _ in range(2))
        """See `Hello`."""
        self._is_closing = asyncio.Event()
        self._drains = False
        self._has_agent = True
        self._resources = contextlib.AsyncExitStack()
        self._monitor, self._names_monitor = Monitor(link.loop), Monitor(link.loop)
        self._collector = collector = Collector(link, self._monitor.log)
        self._capabilities = settings.capabilities
        here = frozenset([Location(this_machine(), settings.port or 0)])
        own = Announcement(self.address, collector.address, pickle.dumps(self._capabilities), here, settings.leaders)
        self._roles = Roles(link, self.address)
        self._sources = Sources(self._roles)
        self._discovery = Discovery(link, settings.port, own, self._convention_changed)
        self._convention = self._discovery.convention
        self._pool = Pool(link, supervisor, settings.processes, self.address, collector.address)
        self._placement = Placement(link, self._pool, self._sources, self._discovery, self._monitor, self._roles)
        shares_names = settings.shares_names and settings.port is not None
        self._names = Names(link, self._placement, self._discovery) if shares_names else None
        self._backlogs = Backlogs(link, self._discovery, self._monitor)
        services = Services(link, self._placement, self._convention, self._names_monitor, self._backlogs)
        self._holders = Holders(services, self._discovery, settings, shared)
        self._shutdown = Shutdown(services, self._pool, self._roles, self._discovery, self._holders)
        link.on_returned[None] = functools.partial(link.report_dead, self.address)
        link.on_returned[self.address] = lambda _: None

    async def start(self) -> None:
        await self._attach()
        if self._settings.opens_port and self._settings.port:
            self._resources.enter_context(listening(self._settings.port))
        await self._discovery.start()
        if self._names:
            self._holders.start()
        for vital in (self._serve(), self._pool.follow_supervisor(self._placement.worker_exited)):
            self._link.spawn(vital).add_done_callback(lambda _: self.close(drains=False))
        self._pool.fill_spares()
        await self._pool.await_spares()

    async def _attach(self) -> None:
        try:
            attachment = self._monitor.attachment = await self._resources.enter_async_context(attached(self._settings))
        except Protocol as refusal:
            if "agent is stopping" in str(refusal):
                raise Protocol("the agent is stopping. Try again when it has restarted") from None
            raise
        self._link.spawn(self._close_with_agent(attachment))

    async def _close_with_agent(self, attachment: _native.Attachment) -> None:
        if await wait(attachment.stop_requested()) and not self._is_closing.is_set():
            log.warning("the actor system is shutting down, because its agent is stopping")
            self.close(drains=True)

    def close(self, drains: bool) -> None:
        """With `drains`, the actors finish their work before they are asked to exit."""
        self._drains |= drains
        self._is_closing.set()

    async def run(self) -> None:
        await self._is_closing.wait()
        self._pool.keeps_spares = False
        if self._has_agent:
            shutdown_door, stop_door = self._doors.values()
            (stop_door if self._drains else shutdown_door).ref.stop()
            await self._shutdown.run(self._drains or self._names is not None)
        else:
            log.error("the actor system has ended, because its agent has crashed or was killed")
            await asyncio.gather(self._holders.close(), self._shutdown.await_workers())
        await asyncio.to_thread(self._collector.finish)
        self._monitor.report()
        await self._resources.aclose()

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
            case protocol.WorkerReady(number, address, pid):
                self._pool.connected(number, address, pid)
            case protocol.Figures(actor):
                (self._names_monitor if actor in self._names_monitor else self._monitor).take(message)
            case protocol.ExitFailed(create, why):
                (self._names_monitor if create.alias else self._monitor).report_unsaved(create, why)
            case protocol.Skipped(letters):
                self._backlogs.keep(letters)
            case protocol.SetRole():
                self._set_role(message)
            case protocol.UnloadSource(digest):
                self._sources.unload(digest)
            case protocol.Shutdown():
                self.close(drains=False)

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
            case protocol.Hello() | protocol.Create(creator=None) | protocol.Create(origin=str()) if (
                self._is_closing.is_set()
            ):
                raise Failure(Reason.GONE, "the actor system is shutting down")
            case protocol.Hello():
                return list(self._doors)
            case protocol.Create() if request.global_name and self._names and request.may_forward:
                return await self._names.create(request)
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
            case protocol.FindName(name):
                return self._placement.names.get(name)
            case protocol.Barrier():
                pass
            case protocol.Backlog():
                self._backlogs.note(request)
            case protocol.TakeBacklog(name):
                return self._backlogs.give(name)
            case protocol.QuorumEnds():
                await self._holders.suspend(request)
            case protocol.LoadSource(digest, original, info, timeout):
                self._sources.load(digest, original, info)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._sources.await_validation(digest), timeout)
            case protocol.FetchSource(digest):
                return await self._sources.get(digest)
            case protocol.UnloadSource(digest):
                self._sources.unload(digest)
                for other in self._convention.others:
                    self._link.post(control(other.admin, request))
        return None

    async def _create(self, request: protocol.Create) -> protocol.Created:
        if self._convention.own.phase == Phase.ENDING:
            raise Failure(Reason.GONE, "the actor system is shutting down")
        deadline = self._link.loop.time() + REQUEST_TIMEOUT
        created = await self._placement.create(request)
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
            address(self.address), leader, self._capabilities, self._is_closing.is_set()
        )
        status.childActors = [address(actor) for actor in self._placement.top_level()]
        status.globalActors = {name: address(actor) for name, actor in self._placement.names.items()}
        status.conventionAttendees = [(address(system.admin), "connected") for system in convention.registered]
        status.notifyAddresses = [address(actor) for actor in roles.holders["convention changes"]]
        status.deadLetterHandler = address(roles.holder("dead letters"))
        status.sourceAuthority = address(roles.holder("source authority"))
        status.loadedSources = [(source.digest, source.info) for source in self._sources.loaded.values()]
        return status


def _convention_update(system: Announcement, has_joined: bool) -> object:
    capabilities = None
    try:
        capabilities = pickle.loads(system.capabilities)
    except Exception as error:
        log.error("cannot read the capabilities of the system %s: %r", system.admin, error)
    return actors.ActorSystemConventionUpdate(ActorAddress(system.admin), capabilities, has_joined)

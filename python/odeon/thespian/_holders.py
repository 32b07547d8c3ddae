"""Offers this system for the names of its convention, and passes the host's lease on to their actors."""

import asyncio
import contextlib
import hashlib
import re

from .. import _native
from .._context import Context
from .._errors import Error
from .._loop import wait
from ._attachment import attached
from ._convention import Phase
from ._discovery import Discovery
from ._holder import Holder, Relay, Services, holder_class
from ._limits import FLUSH_TIMEOUT, HURRY_AFTER, SHUTDOWN_TIMEOUT
from ._link import log
from ._protocol import QuorumEnds
from ._quorum import hosts_of, may_resume, quorum_loss
from ._settings import Settings
from ._shared import Shared

_RENEW_SECONDS = 0.05
_RETRY_SECONDS = 1.0
_QUORUM_CHECK_SECONDS = 0.2
_FORGET_SECONDS, _FORGOTTEN_AT_ONCE = 2.0, 256
_LEADERS = "Convention Address.IPv4"
_INCIDENTAL = (_LEADERS, "Admin Port", "Thespian Version")
"""The capabilities that differ even between equivalent systems."""


def default_scope(settings: Settings, host: str) -> str:
    """Returns the scope of a convention that this system leads. It stays the same across restarts."""
    if len(settings.leaders) > 1:
        # It is the entry as written, because a name can resolve differently on each of the leaders.
        first = settings.capabilities[_LEADERS][0]
        leader = first.partition(":")[0] if isinstance(first, str) else str(first[0])
    else:
        leader = settings.leaders[0].host if settings.leaders and not settings.leaders[0].is_loopback else host
    port = settings.leaders[0].port if settings.leaders else settings.port
    return f"thespian.{re.sub(r'[^A-Za-z0-9.]', '-', leader)[:64]}-{port}"


def _holder_types(settings: Settings, host: str, scope: str) -> tuple[str, ...]:
    """They are run by all systems, by those with the same capabilities, and by this one alone."""
    capabilities = sorted(ascii(item) for item in settings.capabilities.items() if item[0] not in _INCIDENTAL)
    digests = (hashlib.sha256(ascii(part).encode()).hexdigest()[:12] for part in (capabilities, (host, settings.port)))
    return scope, *(f"{scope}.{digest}" for digest in digests)


class Holders:
    def __init__(self, services: Services, discovery: Discovery, settings: Settings, shared: Shared) -> None:
        self._services, self._discovery, self._settings, self._shared = services, discovery, settings, shared
        self._host = services.link.system.host
        self._default_scope = default_scope(settings, self._host)
        self._relays: set[Relay] = set()
        self._suspensions = 0
        self._is_closing = self._is_paused = False
        self._paused_relays: list[Relay] = []
        self._paused_messages = 0
        self._task: asyncio.Task[None] | None = None
        Holder.open_relay = self._open_relay

    def start(self) -> None:
        self._task = self._services.link.spawn(self._run())

    async def close(self) -> None:
        """Lets the actors exit. Their names move to other systems, or become free if there is none."""
        self._is_closing = True
        if self._task:
            await self._task
        if self._relays:
            await asyncio.wait([relay.task for relay in self._relays], timeout=FLUSH_TIMEOUT)
        await self._services.backlogs.close()

    async def suspend(self, loss: QuorumEnds) -> None:
        """Returns when the named actors have saved. They start again when the cluster has a quorum."""
        log.warning("named actors save and exit, because the cluster has no quorum after %s has stopped", loss.host)
        self._suspensions += 1
        for relay in (relays := list(self._relays)):
            relay.suspend()
        self._services.link.spawn(self._resume(loss))
        for relay in relays:
            await relay.has_saved.wait()

    async def _resume(self, loss: QuorumEnds) -> None:
        while True:
            await asyncio.sleep(_QUORUM_CHECK_SECONDS)
            if self._shared.lease.is_valid() and (attachment := self._services.monitor.attachment):
                hosts = await hosts_of(attachment)
                if may_resume(hosts, loss, self._services.convention.own.phase > Phase.RUNNING):
                    break
        self._suspensions -= 1
        for relay in () if self._suspensions else self._relays:
            relay.resume()

    async def _suspend_others(self, loss: QuorumEnds | None) -> None:
        admins = [system.admin for system in self._discovery.name_holders()] if loss else []
        calls = (asyncio.wait_for(self._services.link.call(admin, loss), SHUTDOWN_TIMEOUT) for admin in admins)
        if any(await asyncio.gather(*calls, return_exceptions=True)):
            log.error("the cluster loses its quorum before all named actors of the other hosts have saved")

    @property
    def are_paused(self) -> bool:
        return self._task is not None and not self._shared.lease.is_valid()

    def _open_relay(self, type_name: str, context: Context) -> Relay:
        self._relays.add(relay := Relay(self._services, type_name, context))
        relay.task.add_done_callback(lambda _: self._relays.remove(relay))
        if self._suspensions:
            relay.suspend()
        return relay

    def _scope(self) -> str:
        return self._services.convention.scope(self._default_scope)

    async def _run(self) -> None:
        while not self._is_closing:
            try:
                await (self._hold(scope) if (scope := self._scope()) else asyncio.sleep(_RENEW_SECONDS))
            except (Error, OSError) as error:
                await asyncio.sleep(_RETRY_SECONDS)
                if not self._is_closing:
                    log.error("this system cannot hold global names, and tries again: %s", error)

    async def _hold(self, scope: str) -> None:
        """Returns when the system closes, joins another convention, or is disconnected by its agent."""
        link, types = self._services.link, _holder_types(self._settings, self._host, scope)
        async with attached(self._settings, [holder_class(name) for name in types], self._shared) as attachment:
            self._services.monitor.attachment = attachment
            renewing, stop = link.spawn(self._renew(attachment)), link.spawn(wait(attachment.stop_requested()))
            self._discovery.announce(scope=scope, holder_types=types)
            while not self._is_closing and self._scope() == scope and (not stop.done() or stop.result()):
                await asyncio.sleep(_RENEW_SECONDS)
            self._discovery.announce(holder_types=())
            loss = quorum_loss(await hosts_of(attachment), self._host) if stop.done() and stop.result() else None
            others_save = link.spawn(self._suspend_others(loss))
            for relay in self._relays:
                link.loop.call_later(HURRY_AFTER, relay.hurry)
            await self._free_names_without_successor()
        renewing.cancel()
        self._shared.lease.renew(0)
        for relay in self._relays:
            if not relay.is_killed:
                relay.kill()
        self._end_pause()
        await others_save
        if self._is_closing and not self._discovery.name_holders():
            with contextlib.suppress(Error, TimeoutError):
                await asyncio.wait_for(self._forget_names(scope), _FORGET_SECONDS)

    async def _forget_names(self, scope: str) -> None:
        """Frees the names that were still moving when the last system closed. A name with a holder stays."""
        system, native = self._services.link.system, self._services.link.system._system
        while keys := [key async for key in system.keys(holder_class(scope))]:
            await asyncio.gather(*(wait(native.forget_name(f"{scope}/{key}")) for key in keys[:_FORGOTTEN_AT_ONCE]))
            await asyncio.sleep(_RENEW_SECONDS)

    async def _free_names_without_successor(self) -> None:
        """They would otherwise stay in the name directory, and wait for a host."""
        offered = {name for system in self._discovery.name_holders() for name in system.holder_types}
        if last := [relay for relay in self._relays if relay.type_name not in offered]:
            for relay in last:
                relay.free_name()
            await asyncio.wait([relay.task for relay in last], timeout=SHUTDOWN_TIMEOUT / 5)

    async def _renew(self, attachment: _native.Attachment) -> None:
        while True:
            self._shared.lease.renew(attachment.lease())
            if (is_paused := bool(self._relays) and not self._shared.lease.is_valid()) != self._is_paused:
                self._is_paused = is_paused
                self._services.monitor.set_paused(is_paused)
                if is_paused:
                    log.warning("named actors are paused, because this host cannot reach a quorum. See `odeon status`")
                    self._paused_relays = list(self._relays)
                else:
                    self._end_pause()
            if is_paused:
                waiting = attachment.waiting() + sum(relay.is_blocking for relay in self._relays)
                self._paused_messages = max(self._paused_messages, waiting)
            await asyncio.sleep(_RENEW_SECONDS)

    def _end_pause(self) -> None:
        """The runtime passes on the messages of a killed holder, but their senders may exit before they return."""
        if self._paused_messages and any(relay.is_killed for relay in self._paused_relays):
            log.error(
                "up to %d messages were waiting for named actors that have ended during the pause. They go to the "
                "next holders of the names, and are lost if this system stops first",
                self._paused_messages,
            )
        self._paused_relays, self._paused_messages = [], 0

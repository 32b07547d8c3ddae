"""Finds or creates the actor of a name that is unique in the whole convention."""

import asyncio
import contextlib
import itertools
import pickle
from dataclasses import replace

from .._errors import Deadline, Error, Full, NoHost, NoSuchActor, NoSuchType
from .._live import Inbox
from .._loop import wait
from ._addresses import alias_of, target_of
from ._async_link import AsyncLink
from ._convention import Announcement, Phase, holder_type
from ._discovery import Discovery
from ._holder import holder_class
from ._limits import HURRY_AFTER, NAME_TIMEOUT, REQUEST_TIMEOUT
from ._placement import Placement
from ._protocol import Create, Created, Failure, FindName, Pickled, Reason, Request, control

_ATTEMPT_SECONDS = 0.3
"""A request to a host that has just died gets no answer, so it is repeated."""
_RETRY_SECONDS = 0.02
_SLOW_SECONDS = 2.0
_TRIALS_KEPT = 256
_LEADER_ADVICE = (
    "Start the actor system that `Convention Address.IPv4` refers to. If its host was removed, set that capability to "
    "a remaining system on all hosts"
)


class Names:
    def __init__(self, link: AsyncLink, placement: Placement, discovery: Discovery) -> None:
        self._link, self._placement, self._discovery = link, placement, discovery
        self._turns = itertools.count()
        self._trials: dict[object, list[str]] = {}

    async def create(self, create: Create) -> Created:
        clock, (reply_to, replies) = self._link.loop.time, self._link.open_inbox()
        began = progressed = clock()
        with replies:
            while clock() - began < REQUEST_TIMEOUT:
                # After the time of a failover, a system that has not replied is more likely slow than dead.
                reply_wait = _SLOW_SECONDS if clock() - began > NAME_TIMEOUT / 2 else _ATTEMPT_SECONDS
                try:
                    await self._request(create, reply_to, reply_wait)
                    if created := await self._reply(replies, _ATTEMPT_SECONDS):
                        return created
                    progressed = clock()
                except (Error, Failure) as error:
                    if isinstance(error, Failure) and error.reason is not Reason.GONE:
                        raise
                    # The caller would otherwise have no time left to save.
                    is_ending = self._discovery.convention.own.phase == Phase.ENDING
                    timeout = HURRY_AFTER / 2 if is_ending else NAME_TIMEOUT
                    if clock() - progressed > timeout and (is_ending or not await self._forget(create)):
                        advice = "See `odeon status`" if self._discovery.convention.own.scope else _LEADER_ADVICE
                        text = f"the global name {create.global_name!r} is unavailable: {error}. {advice}"
                        raise Failure(Reason.SYSTEM, text) from None
                    await asyncio.sleep(_RETRY_SECONDS)
                    if not isinstance(error, Deadline | Full):
                        continue
                if busy := await self._find_busy(create, reply_wait):
                    return await self._reply(replies, _RETRY_SECONDS) or busy
        raise Failure(Reason.TIMEOUT, f"the actor {create.global_name!r} is still starting")

    async def _find_busy(self, create: Create, timeout: float) -> Created | None:
        """Asks the admins, because a request to the holder waits behind the messages for its actor."""
        admins = {system.admin for system in self._discovery.name_holders(Phase.SAVING)} - self._discovery.overdue()
        calls = (self._link.call(admin, FindName(create.global_name)) for admin in admins)
        found = await asyncio.gather(*(asyncio.wait_for(one, timeout) for one in calls), return_exceptions=True)
        return next((Created(alias, is_new=False) for alias in found if isinstance(alias, str)), None)

    async def _request(self, create: Create, reply_to: str, timeout: float) -> None:
        """Returns when the name has a holder, and that holder has the request."""
        own = self._discovery.convention.own
        if not own.scope:
            where = " or ".join(map(str, own.leaders)) or "the convention's address"
            raise Failure(Reason.GONE, f"no leader with ODEON_THESPIAN_NAMES=convention has been found at {where}")
        alias = alias_of(own.scope, create)
        request = control(alias, Request(reply_to, replace(create, alias=alias, origin=own.admin)))
        try:
            return await self._link.ref(alias).ask(request, timeout)
        except (NoHost, NoSuchType, Deadline) as error:
            is_stranded = not isinstance(error, Deadline) or await self._may_be_stranded(create)
            if not (is_stranded and await self._forget(create)):
                raise
        except NoSuchActor:
            pass
        await self._claim(target_of(alias), create)
        await self._link.ref(alias).ask(request, timeout)

    async def _may_be_stranded(self, create: Create) -> bool:
        """Returns whether the name may wait for a dead host, because it cannot move to every system."""
        if not self._discovery.overdue() or not (systems := self._discovery.name_holders()):
            return False
        return len(await self._fit_systems(create, systems)) < len(systems)

    async def _reply(self, replies: Inbox[Pickled], timeout: float) -> Created | None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                letter = await replies.next()
            reply: Created | Failure = (
                pickle.loads(letter.body) if letter else Failure(Reason.SYSTEM, "the agent is gone")
            )
            if isinstance(reply, Failure):
                # An unfit holder has freed the name, and the next attempt chooses a system for this actor.
                raise Failure(Reason.GONE, reply.text) if reply.reason is Reason.UNFIT else reply
            return reply
        return None

    async def _forget(self, create: Create) -> bool:
        """Frees a name that waits for a host, and returns whether it did. A name with a holder stays."""
        native, name = self._link.system._system, target_of(alias_of(self._discovery.convention.own.scope, create))
        with contextlib.suppress(Error, TimeoutError):
            async with asyncio.timeout(_SLOW_SECONDS):
                return await wait(native.find(name)) is not None and await wait(native.forget_name(name))
        return False

    async def _claim(self, name: str, create: Create) -> None:
        own = self._discovery.convention.own
        # If all systems are stopping, this one holds the names that its remaining work needs.
        last_resort = [own] if own.holder_types and own.phase == Phase.DRAINING else []
        if not (systems := self._discovery.name_holders() or last_resort):
            is_final = own.phase > Phase.RUNNING
            raise Failure(Reason.SYSTEM if is_final else Reason.GONE, "no system of the convention takes actors")
        admins = await self._fit_systems(create, systems)
        if not (fit := [system for system in systems if system.admin in admins]):
            raise Failure(Reason.UNFIT, "No compatible ActorSystem could be found")
        overdue = self._discovery.overdue()
        fit = [system for system in fit if system.admin not in overdue] or fit
        chosen = fit[next(self._turns) % len(fit)]
        holder = holder_class(holder_type(chosen, [system for system in systems if system.admin not in admins]))
        await self._link.system.create(holder, global_name=name, near=self._link.ref(chosen.admin))

    async def _fit_systems(self, create: Create, systems: list[Announcement]) -> list[str]:
        """The result is kept, because a trial uses up a process."""
        if create.cls.identity:
            return [self._discovery.convention.own.admin]
        capabilities = {system.admin: system.capabilities for system in systems}
        if (key := (create.cls, create.requirements, create.digest, *capabilities.items())) not in self._trials:
            fit = await self._placement.fit_systems(create, capabilities)
            if len(self._trials) >= _TRIALS_KEPT:
                self._trials.clear()
            self._trials[key] = fit
        return self._trials[key]

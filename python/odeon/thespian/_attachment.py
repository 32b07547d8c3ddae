"""Registers the admin with its agent as a worker."""

import contextlib
import os
from collections.abc import AsyncIterator, Sequence

from .. import _native
from .._actor import Actor
from .._hosting import Hosting, native_types
from .._loop import wait
from .._system import System
from ._settings import Settings
from ._shared import Shared


@contextlib.asynccontextmanager
async def attached(
    settings: Settings, holders: Sequence[type[Actor]] = (), shared: Shared | None = None
) -> AsyncIterator[_native.Attachment]:
    """Raises `odeon.Error` or `OSError`. At the end, the holders stop and their names move to other systems."""
    hosting, name = Hosting(), f"thespian-{settings.port or 'queue'}{'-names' if holders else ''}"
    opening = _native.Attachment.open(hosting.bell, hosting.token, settings.agent, name, native_types(holders))
    attachment, connection = await wait(opening)
    with contextlib.ExitStack() as stack:
        if shared:
            # If the admin is killed, the agent must not release its names before the supervisor has killed the actors.
            shared.keep_open(connection)
            stack.callback(shared.release)
        os.close(connection)
        stack.enter_context(hosting.running(system := System(attachment.system())))
        try:
            yield attachment
        finally:
            await system.stop()

"""Serves an ASGI application from a worker."""

import asyncio
import contextlib
import importlib
import socket
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any

# A retired worker waits 5 seconds for its service, after the grace period of the deployment.
_HANDOVER_SECONDS = 1
_REQUEST_GRACE_SECONDS = 3

GRACE_LEFT = ContextVar[Callable[[], float]]("grace_left", default=lambda: 0)
"""Returns the seconds that are left of that period."""


def preload() -> None:
    """Imports uvicorn if it is installed. Later, that would block the event loop just when actors move here."""
    with contextlib.suppress(ImportError):
        for module in ("lifespan.on", "protocols.http.auto", "protocols.websockets.auto"):
            importlib.import_module(f"uvicorn.{module}")


async def asgi(app: Any, listener: socket.socket, until: Awaitable[None], **config: Any) -> None:
    """Serves a Falcon, FastAPI or other ASGI application with uvicorn, and then finishes the requests in flight.

    Pass `system.stopping()` as `until`. The other keywords go to `uvicorn.Config`.
    """
    try:
        import uvicorn
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError("`odeon.asgi` needs uvicorn. Install `odeon-actors[asgi]`") from error

    class Server(uvicorn.Server):
        @contextlib.contextmanager
        def capture_signals(self) -> Iterator[None]:
            yield  # `odeon.run` handles the signals.

        async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
            # Closing a busy keep-alive connection could cut off a request, so its next response asks the client to.
            asyncio.get_running_loop().remove_reader(listener)
            self.server_state.default_headers = [*self.server_state.default_headers, (b"connection", b"close")]
            for _ in range(_HANDOVER_SECONDS * 20):
                await asyncio.sleep(0.05)
                if not self.server_state.connections:
                    break
            if "timeout_graceful_shutdown" not in config:
                self.config.timeout_graceful_shutdown = max(_REQUEST_GRACE_SECONDS, round(GRACE_LEFT.get()()))
            await super().shutdown(sockets)

    defaults = {"log_config": None, "log_level": "warning", "timeout_graceful_shutdown": _REQUEST_GRACE_SECONDS}
    settings: dict[str, Any] = {**defaults, "access_log": False, **config}
    server = Server(uvicorn.Config(app, **settings))
    stopping = asyncio.ensure_future(until)
    stopping.add_done_callback(lambda _: setattr(server, "should_exit", True))
    try:
        await server.serve([listener])
    finally:
        stopping.cancel()

"""The HTTP API. Every process of every host serves it."""

import logging
import os
from typing import Annotated

import odeon
from fastapi import FastAPI, Path, Request
from fastapi.responses import JSONResponse

from .actors import Add, Count, Counter

Key = Annotated[str, Path(pattern=r"^[\w.@ -]+$", max_length=100)]


def create_app(system: odeon.System) -> FastAPI:
    app = FastAPI(title="{{name}}")

    @app.post("/counters/{key}")
    async def add(key: Key, add: Add) -> int:
        return await system.named(Counter, key).ask(add, timeout=15, retry=True)

    @app.get("/counters/{key}")
    async def count(key: Key) -> int:
        return await system.named(Counter, key).ask(Count(), timeout=15, retry=True)

    @app.exception_handler(odeon.Error)
    async def failed(_: Request, error: odeon.Error) -> JSONResponse:
        logging.getLogger(__name__).warning("a request failed: %s", error)
        return JSONResponse({"error": error.kind, "may_have_run": error.may_have_run}, error.http_status)

    return app


async def serve(system: odeon.System) -> None:
    await odeon.asgi(create_app(system), system.listener("web"), until=system.stopping())


def main() -> None:
    # List every actor class here.
    odeon.run(Counter, listen={"web": os.environ.get("WEB_ADDRESS", "127.0.0.1:{{port}}")}, serve=serve)

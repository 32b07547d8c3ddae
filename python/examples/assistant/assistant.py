"""The page and the HTTP API of the assistant."""

import os
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import fastapi
from fastapi.exceptions import RequestValidationError
from fastapi.responses import FileResponse, JSONResponse, StreamingResponse

import odeon
from sessions import Follow, History, OutOfTurn, Say, Session, Turn

Key = Annotated[str, fastapi.Path(pattern="^[0-9a-z-]{1,64}$")]


def create_app(system: odeon.System) -> fastapi.FastAPI:
    app = fastapi.FastAPI(title="Assistant")

    @app.get("/")
    async def page() -> FileResponse:
        return FileResponse(Path(__file__).with_name("page.html"))

    @app.get("/sessions/{key}/turns")
    async def history(key: Key, before: Annotated[int | None, fastapi.Query(ge=0, lt=1 << 32)] = None) -> list[Turn]:
        try:
            return await system.existing(Session, key).ask(History(before), retry=True)
        except odeon.NoSuchActor:
            return []

    @app.post("/sessions/{key}/turns", status_code=202)
    async def say(key: Key, say: Say) -> None:
        try:
            await system.named(Session, key).ask(say, retry=True)
        except OutOfTurn as error:
            raise fastapi.HTTPException(409, str(error)) from error

    @app.get("/sessions/{key}/turns/{number}/tokens")
    async def tokens(key: Key, number: Annotated[int, fastapi.Path(ge=0, lt=1 << 32)]) -> StreamingResponse:
        stream = await system.existing(Session, key).ask(Follow(number), retry=True)

        async def events() -> AsyncIterator[str]:
            # If the session moves or its host fails, the response has no `end`, and the page connects again.
            with stream, suppress(odeon.Error):
                async for token in stream:
                    yield f"data: {token.model_dump_json()}\n\n"
                yield "event: end\ndata: {}\n\n"

        return StreamingResponse(events(), media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})

    @app.exception_handler(RequestValidationError)
    async def invalid(_: fastapi.Request, error: RequestValidationError) -> JSONResponse:
        # FastAPI's own handler repeats the input, and fails if that is a value such as NaN.
        return JSONResponse(
            {"detail": [{key: one[key] for key in ("type", "loc", "msg")} for one in error.errors()]}, 422
        )

    @app.exception_handler(odeon.Error)
    async def failed(_: fastapi.Request, error: odeon.Error) -> JSONResponse:
        return JSONResponse({"detail": error.kind}, error.http_status)

    return app


async def serve(system: odeon.System) -> None:
    await odeon.asgi(create_app(system), system.listener("web"), until=system.stopping())


if __name__ == "__main__":
    odeon.run(Session, listen={"web": os.environ.get("ASSISTANT_LISTEN", "127.0.0.1:8000")}, serve=serve)

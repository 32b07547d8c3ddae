"""A client for the streaming chat completions of an OpenAI-compatible API."""

import asyncio
import json
import os
import time
from collections.abc import AsyncGenerator
from email.utils import mktime_tz, parsedate_tz

import httpx

import odeon

# A longer delay would not leave an attempt enough of its five minutes.
DELAY_SECONDS_MAX = 240
EARLY_ENDINGS = {
    "length": "the model has reached its limit, so the end of the answer is missing",
    "content_filter": "the model's content filter has stopped the answer",
}


class Incomplete(Exception):
    """The model has ended its answer early, or has refused to give one. A retry would not help."""


async def open_client() -> httpx.AsyncClient:
    key = os.environ.get("OPENAI_API_KEY")
    return httpx.AsyncClient(
        base_url=os.environ.get("OPENAI_BASE_URL", "http://127.0.0.1:8001/v1"),
        headers={"Authorization": f"Bearer {key}"} if key else {},
        timeout=60,
    )


async def tokens(client: httpx.AsyncClient, messages: list[dict[str, str]]) -> AsyncGenerator[str, None]:
    """Yields the parts of an answer. Raises `Incomplete` or `odeon.Permanent` if a retry would not help."""
    request = {"model": os.environ.get("OPENAI_MODEL", "default"), "messages": messages, "stream": True}
    async with client.stream("POST", "chat/completions", json=request) as response:
        if not response.is_success:
            # The user sees this error, and the response's own text may quote the key.
            text = f"the model's API has replied with {response.status_code} {response.reason_phrase}"
            if not (response.is_server_error or response.status_code in (408, 429)):
                raise odeon.Permanent(text)
            if (delay := _retry_after(response)) > DELAY_SECONDS_MAX:
                raise odeon.Permanent(f"{text}. Try again in {delay / 60:.0f} minutes")
            await response.aclose()
            await asyncio.sleep(delay)
            raise ConnectionError(text)
        refusal = ""
        async for line in _lines(response):
            if not line.startswith(b"data:"):
                continue
            if (data := line.removeprefix(b"data:").strip()) == b"[DONE]":
                _check_ending("stop", refusal)
                return
            if "error" in (chunk := json.loads(data)):
                break
            for choice in chunk.get("choices") or ():
                delta = choice.get("delta") or {}
                refusal = (refusal + (delta.get("refusal") or ""))[:1000]
                yield delta.get("content") or ""
                if reason := choice.get("finish_reason"):
                    _check_ending(reason, refusal)
                    return
    raise ConnectionError("the model's answer was cut off")


def _check_ending(reason: str, refusal: str) -> None:
    if refusal:
        raise Incomplete(f"the model has refused: {refusal}")
    if reason != "stop":
        raise Incomplete(EARLY_ENDINGS.get(reason, f"the model has stopped because of {reason!r:.100}"))


def _retry_after(response: httpx.Response) -> float:
    """The header has a number of seconds or a date."""
    text = response.headers.get("Retry-After", "")
    if text.replace(".", "", 1).isdecimal():
        return float(text)
    return max(mktime_tz(date) - time.time(), 0) if (date := parsedate_tz(text)) else 0


async def _lines(response: httpx.Response) -> AsyncGenerator[bytes, None]:
    """`aiter_lines` would also split at Unicode's line separators, which JSON allows in strings."""
    rest = b""
    async for received in response.aiter_bytes():
        *lines, rest = (rest + received).split(b"\n")
        if len(rest) > 1 << 20:
            raise odeon.Permanent("the model's API has sent a line of more than 1 MiB")
        for line in lines:
            yield line

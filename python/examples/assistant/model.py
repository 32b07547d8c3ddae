"""A client for the streaming chat completions of an OpenAI-compatible API."""

import json
import os
from collections.abc import AsyncGenerator

import httpx

import odeon


async def open_client() -> httpx.AsyncClient:
    key = os.environ.get("OPENAI_API_KEY")
    return httpx.AsyncClient(
        base_url=os.environ.get("OPENAI_BASE_URL", "http://127.0.0.1:8001/v1"),
        headers={"Authorization": f"Bearer {key}"} if key else {},
        timeout=60,
    )


async def tokens(client: httpx.AsyncClient, messages: list[dict[str, str]]) -> AsyncGenerator[str, None]:
    """Yields the parts of an answer. Raises `odeon.Permanent` if a retry would not help."""
    request = {"model": os.environ.get("OPENAI_MODEL", "default"), "messages": messages, "stream": True}
    async with client.stream("POST", "chat/completions", json=request) as response:
        if not response.is_success:
            # The user sees this error, and the response's own text may quote the key.
            text = f"the model's API has replied with {response.status_code} {response.reason_phrase}"
            is_temporary = response.is_server_error or response.status_code in (408, 429)
            raise ConnectionError(text) if is_temporary else odeon.Permanent(text)
        async for line in _lines(response):
            if not line.startswith(b"data:"):
                continue
            if (data := line.removeprefix(b"data:").strip()) == b"[DONE]":
                return
            if "error" in (chunk := json.loads(data)):
                break
            for choice in chunk.get("choices", ()):
                yield choice.get("delta", {}).get("content") or ""
                if choice.get("finish_reason"):
                    return
    raise ConnectionError("the model's answer was cut off")


async def _lines(response: httpx.Response) -> AsyncGenerator[bytes, None]:
    """`aiter_lines` would also split at Unicode's line separators, which JSON allows in strings."""
    rest = b""
    async for received in response.aiter_bytes():
        *lines, rest = (rest + received).split(b"\n")
        if len(rest) > 1 << 20:
            raise odeon.Permanent("the model's API has sent a line of more than 1 MiB")
        for line in lines:
            yield line

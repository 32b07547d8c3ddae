"""A local stand-in for an OpenAI-compatible API. As a program, it listens at the assistant's default address."""

import json
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

Messages = list[dict[str, str]]
# Tokens and whole choices, or else an HTTP status, which may come with the value of `Retry-After`.
Answer = Iterable[str | dict[str, object]] | int | tuple[int, str]


def server(port: int, answer: Callable[[Messages], Answer]) -> ThreadingHTTPServer:
    """If `answer` raises `ConnectionError`, the response is cut off."""

    class Completions(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            tokens = answer(request["messages"]) if self.path == "/v1/chat/completions" else 404
            if isinstance(tokens, int):
                return self.send_error(tokens)
            if isinstance(tokens, tuple):
                self.send_response(int(tokens[0]))
                self.send_header("Retry-After", str(tokens[1]))
                return self.end_headers()
            self.send_response(200)
            self.send_header("Content-Type", "text/event-stream")
            self.end_headers()
            with suppress(ConnectionError):
                for token in tokens:
                    choice = token if isinstance(token, dict) else {"delta": {"content": token}}
                    chunk = {"choices": [{"index": 0, "finish_reason": None, **choice}]}
                    self.wfile.write(f"data: {json.dumps(chunk, ensure_ascii=False)}\n\n".encode())
                self.wfile.write(b"data: [DONE]\n\n")

    return ThreadingHTTPServer(("127.0.0.1", port), Completions)


def slowly(messages: Messages) -> Iterable[str]:
    text = (
        f"You have asked “{messages[-1]['content'][:100]}”, after {len(messages) - 1} earlier messages. I am only a "
        "mock, and I write slowly so that you have time to kill a host or to deploy a change before I have finished."
    )
    for word in text.split():
        time.sleep(0.25)
        yield f"{word} "


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        server(8001, slowly).serve_forever()

"""The ways in which `growth.py` reaches its actors, and the processor time that each of them uses."""

import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import asdict, dataclass
from itertools import takewhile
from pathlib import Path
from typing import Any

import growth_actors
import odeon

BIN = Path(os.environ.get("ODEON_BIN") or Path(sys.executable).parent)


def _seconds_of(pid: int) -> float:
    """Returns the processor time of a process and of those that it has started."""
    threads = [*Path(f"/proc/{pid}/task").iterdir()]
    children = [int(child) for thread in threads for child in _read(thread / "children")]
    # This is the id that `clock_getcpuclockid` returns. The clock includes the threads that have ended.
    return time.clock_gettime(~pid << 3 | 2) + sum(map(_seconds_of, children))


def _read(path: Path) -> list[str]:
    try:
        return path.read_text().split()
    except OSError:
        return []  # The thread has ended.


def processor_seconds() -> float:
    """Counts this process, the agent, its workers, and the commands that have ended."""
    ended = os.times()
    return _seconds_of(os.getpid()) + ended.children_user + ended.children_system


@dataclass
class Interface:
    """Asks from Python."""

    name: str
    system: odeon.System

    async def ask(self, actor: type[odeon.Actor], key: str, message: Any, idempotency_key: str | None = None) -> Any:
        return await self.system.named(actor, key).ask(message, idempotency_key=idempotency_key, timeout=60)


@dataclass
class Http(Interface):
    connection: http.client.HTTPConnection
    prefix: str
    """That of the actors' types, which selects their language."""

    async def ask(self, actor: type[odeon.Actor], key: str, message: Any, idempotency_key: str | None = None) -> Any:
        return self.post(
            f"{self.prefix}.{actor.__name__.lower()}/{key}/{type(message).__name__}",
            json.dumps(asdict(message)),
            idempotency_key,
        )

    def post(self, path: str, body: str, idempotency_key: str | None = None) -> Any:
        headers = {"content-type": "application/json"} | (
            {"idempotency-key": idempotency_key} if idempotency_key else {}
        )
        self.connection.request("POST", f"/v1/ask/{path}", body.encode(), headers)
        response = self.connection.getresponse()
        reply = response.read()
        assert response.status == 200, reply
        return json.loads(reply)


@dataclass
class CommandLine(Interface):
    environment: dict[str, str]

    async def ask(self, actor: type[odeon.Actor], key: str, message: Any, idempotency_key: str | None = None) -> Any:
        target = f"bench.{actor.__name__.lower()}/{key}"
        option = ["--idempotency-key", idempotency_key] if idempotency_key else []
        return self.run("ask", target, type(message).__name__, json.dumps(asdict(message)), *option)

    def run(self, *arguments: str) -> Any:
        command = [str(BIN / "odeon"), "--json", *arguments]
        return json.loads(subprocess.run(command, env=self.environment, check=True, capture_output=True).stdout)


@contextlib.contextmanager
def _agent(workers: list[str]) -> Iterator[tuple[dict[str, str], str]]:
    """Returns the environment for commands, and the address of the HTTP API."""
    with tempfile.TemporaryDirectory() as folder:
        socket = f"{folder}/odeon/dev/h1/agent.sock"
        environment = {**os.environ, "XDG_STATE_HOME": folder, "RUST_LOG": "error"}
        command = [str(BIN / "odeon"), "dev", "--json", "--hosts=1", *workers]
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as dev:
            try:
                assert dev.stdout
                lines = [*takewhile(lambda line: line != "]\n", dev.stdout)]
                yield environment | {"ODEON_AGENT": socket}, json.loads("".join(lines) + "]")[0]["http"]
            finally:
                dev.terminate()


@dataclass
class Project:
    """A new Python project that `odeon dev --reload` watches."""

    sources: Path
    data: Path
    web: http.client.HTTPConnection

    def add(self) -> Any:
        self.web.request("POST", "/counters/a", '{"by": 1}', {"content-type": "application/json"})
        with contextlib.closing(self.web):
            return json.load(self.web.getresponse())

    def stored_bytes(self) -> int:
        """Counts the versions that the agent keeps."""
        return sum(file.stat().st_size for file in self.data.glob("odeon/dev/h1/*/**/*") if file.is_file())


@contextlib.contextmanager
def reloading(modules: int) -> Iterator[Project]:
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder, "shop")
        subprocess.run([BIN / "odeon", "new", "--python", root], check=True, capture_output=True)
        for number in range(modules):
            (root / f"src/shop/module_{number}.py").write_text(f"NUMBERS = {[*range(number, number + 200)]}\n")
        variables = {"XDG_STATE_HOME": folder, "VIRTUAL_ENV": sys.prefix, "WEB_ADDRESS": "127.0.0.1:0"}
        command = [str(BIN / "odeon"), "dev", "--hosts=1", "--reload", str(root)]
        with subprocess.Popen(
            command, env=os.environ | variables, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
        ) as dev:
            try:
                assert dev.stderr
                address = next(line.split()[-1] for line in dev.stderr if "web listens on" in line)
                yield Project(root / "src/shop", Path(folder), http.client.HTTPConnection(address))
            finally:
                dev.terminate()
                dev.communicate()


@contextlib.asynccontextmanager
async def interfaces() -> AsyncIterator[list[Interface]]:
    """The hall in Rust is measured if the program `probe` is beside `odeon`."""
    has_rust = (BIN / "probe").exists()
    workers = [f"{sys.executable} {growth_actors.__file__}", *[f"{BIN / 'probe'} hall"] * has_rust]
    with _agent(workers) as (environment, address), tempfile.TemporaryDirectory() as states:
        client = odeon.connect(environment["ODEON_AGENT"])
        connection = http.client.HTTPConnection(address.removeprefix("http://"))
        command = CommandLine("command", client, environment)
        token = command.run("token", "create", "--role", "admin")["token"]
        remote = odeon.connect_remote(command.run("hosts")[0]["address"], token)
        async with odeon.local(growth_actors.Hall, growth_actors.Shelf, states=states) as standalone:
            yield [
                Interface("standalone", standalone),
                Interface("python", client),
                Http("http", client, connection, "bench"),
                *[Http("rust", client, connection, "probe")] * has_rust,
                Interface("remote", remote),
                command,
            ]
        await remote.stop()
        await client.stop()

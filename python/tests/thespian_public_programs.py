"""Runs Rally and opensearch-benchmark against a mock, on Thespian and on Odeon. See `.ci/long thespian-programs`."""

import contextlib
import json
import os
import signal
import subprocess
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from hosts import BIN, until

pytestmark = [pytest.mark.timeout(400), pytest.mark.parametrize("runtime", ["thespian", "odeon"])]

CLIENTS, ITERATIONS, DOCUMENTS = 2, 100, 1000
EXPECTED = {"searches": CLIENTS * ITERATIONS, "documents": DOCUMENTS}


class Search(BaseHTTPRequestHandler):
    """Gives one answer that satisfies every request of the two programs."""

    protocol_version, wbufsize = "HTTP/1.1", -1

    def answer(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            self.server.counts["documents"] += body.count(b'"number"') if "_bulk" in self.path else 0
            if "/books/_search" in self.path:
                self.server.counts["searches"] += 1
                self.server.last_client = self.client_address[1]
        reply = {"name": "mock", "cluster_name": "mock", "version": self.server.version, "status": "green"}
        reply |= {"nodes": {}, "relocating_shards": 0, "took": 1, "errors": False, "timed_out": False, "items": []}
        reply |= {"hits": {"total": {"value": 0, "relation": "eq"}, "hits": []}, "_all": {"primaries": {}, "total": {}}}
        text = json.dumps(reply | {"indices": {}}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", len(text))
        self.send_header("X-Elastic-Product", "Elasticsearch")
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else text)

    do_GET = do_POST = do_PUT = do_HEAD = do_DELETE = answer

    def log_message(self, *_):
        pass


@pytest.fixture
def mock():
    with ThreadingHTTPServer(("127.0.0.1", 0), Search) as server:
        server.counts, server.lock = Counter(), threading.Lock()
        server.version = {"number": "8.15.0", "build_flavor": "default", "build_hash": "0"}
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


class Program:
    def __init__(self, package, runtime, machine, mock):
        self.machine, self.mock, self.bin = machine, mock, BIN.parent / "programs" / package / "bin"
        self.python = [self.bin / "python", *["-m", "odeon.thespian"] * (runtime == "odeon")]
        self.options = [f"--target-hosts=127.0.0.1:{mock.server_port}", "--pipeline=benchmark-only", "--offline"]

    def start(self, script, *arguments, **variables):
        folder = self.machine.folder
        variables |= {"HOME": str(folder), "TMPDIR": str(folder), "THESPIAN_BASE_IPADDR": "127.0.0.1"}
        with open(folder / "output", "w") as output:
            command, environment = [*self.python, self.bin / script, *arguments], self.machine.variables | variables
            return subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output)

    def status(self):
        # Without this variable, the daemon prints only to a terminal.
        return self.run("esrallyd", "status", RALLY_RUNNING_IN_DOCKER="true")

    def run(self, *arguments, **variables):
        assert self.start(*arguments, **variables).wait(150) == 0, self.machine.output()
        return self.machine.output()

    def workload(self, kind, iterations=ITERATIONS):
        """Writes a track or a workload, and returns the options for it."""
        (folder := self.machine.folder / "books").mkdir(exist_ok=True)
        (folder / "documents.json").write_text("".join(f'{{"number": {number}}}\n' for number in range(DOCUMENTS)))
        corpus = {"name": "books", "documents": [{"source-file": "documents.json", "document-count": DOCUMENTS}]}
        search = {"operation-type": "search", "body": {"query": {"match_all": {}}}}
        schedule = [
            {"operation": {"operation-type": "bulk", "bulk-size": 50}, "clients": CLIENTS},
            {"operation": search, "clients": CLIENTS, "iterations": iterations, "target-throughput": 200},
        ]
        definition = {"version": 2, "indices": [{"name": "books"}], "corpora": [corpus], "schedule": schedule}
        (folder / f"{kind}.json").write_text(json.dumps(definition))
        self.mock.counts.clear()
        return [f"--{kind}-path={folder}", "--on-error=abort", *self.options]

    def race(self, script, command, kind):
        assert "SUCCESS" in self.run(script, command, *self.workload(kind))
        assert self.mock.counts == EXPECTED


def owner_of_port(machine, port):
    sockets = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    [inode] = [fields[9] for fields in sockets if fields[1].endswith(f":{port:04X}")]
    for process in machine.processes():
        for descriptor in Path(f"/proc/{process}/fd").iterdir():
            with contextlib.suppress(OSError):
                if os.readlink(descriptor) == f"socket:[{inode}]":
                    return process


# The fixture `machine` fails if a process is left.


def test_rally_runs_a_race(runtime, machine, mock):
    Program("esrally", runtime, machine, mock).race("esrally", "race", "track")


def test_rallys_daemon_serves_two_races(runtime, machine, mock):
    rally = Program("esrally", runtime, machine, mock)
    assert "Stopped" in rally.status()
    rally.run("esrallyd", "start", "--node-ip=127.0.0.1", "--coordinator-ip=127.0.0.1")
    for _ in range(2):
        rally.race("esrally", "race", "track")
        assert "Running" in rally.status()
    rally.run("esrallyd", "stop")
    assert "Stopped" in rally.status()


def test_rallys_daemon_is_the_main_process_of_a_container_until_it_is_stopped(runtime, machine, mock):
    rally, container = (Program("esrally", runtime, machine, mock) for _ in range(2))
    container.python[:0] = ["unshare", "--pid", "--fork", "--mount-proc"]
    options = ["--node-ip=127.0.0.1", "--coordinator-ip=127.0.0.1"]
    daemon = container.start("esrallyd", "start", *options, RALLY_RUNNING_IN_DOCKER="true", PYTHONUNBUFFERED="1")
    until(lambda: "Waiting for child processes" in machine.output())
    assert "Running" in rally.status() and daemon.poll() is None
    rally.run("esrallyd", "stop")
    assert daemon.wait(60) == 0


def test_a_race_fails_when_a_load_generator_is_killed(runtime, machine, mock):
    rally = Program("esrally", runtime, machine, mock)
    race = rally.start("esrally", "race", *rally.workload("track", iterations=100_000))
    until(lambda: mock.counts["searches"] > 50, 120)
    os.kill(owner_of_port(machine, mock.last_client), signal.SIGKILL)
    assert race.wait(120) == 64 and "exited prematurely" in machine.output(), machine.output()


def test_opensearch_benchmark_runs_a_workload(runtime, machine, mock):
    mock.version |= {"number": "2.15.0", "distribution": "opensearch"}
    Program("opensearch-benchmark", runtime, machine, mock).race("opensearch-benchmark", "run", "workload")

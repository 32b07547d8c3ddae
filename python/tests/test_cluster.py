"""A Python worker beside a Rust worker, under a real agent."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import odeon
from hosts import BIN, TESTS, dev_cluster, free_port, is_listening, running, until
from worker import Add, Counter, Get, Greet, Member, ThroughRust, Write

WORKER = f"{sys.executable} {TESTS / 'worker.py'}"


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster(WORKER, BIN / "probe") as cluster:
        yield cluster


def test_the_command_line_reaches_python_and_shows_both_languages(cluster):
    cluster.odeon("ask", "py.counter/cli", "Add", '{"by": 3}')
    assert cluster.odeon("ask", "py.counter/cli", "Get")["value"] == 3
    assert "field `by`" in cluster.run("ask", "py.counter/cli", "Add", '{"by": 40000}').stderr
    assert "Adds to a Rust counter" in json.dumps(cluster.odeon("types", "py.counter"))
    assert {"py.counter", "probe.counter"} <= set(cluster.run("types").stdout.split())


def test_the_log_of_an_actor_has_its_tracebacks(cluster):
    assert cluster.run("ask", "py.counter/faulty", "Divide", '{"by": 0}').returncode == 1
    until(lambda: "ZeroDivisionError" in cluster.run("logs", "--actor", "py.counter/faulty").stdout)
    assert "ZeroDivisionError" not in cluster.run("logs", "--actor", "py.counter/other").stdout


def test_a_delivery_shows_the_exception_of_its_returned_hook(cluster):
    cluster.odeon("ask", "py.payer/1", "Divide", '{"by": 0}')
    errors = until(lambda: [row["error"] for row in cluster.odeon("deliveries") if "hook has failed" in str(row)])
    assert "the refund is broken" in errors[0]
    cluster.odeon("delete", "--force", "py.payer/1")


def test_python_and_rust_call_each_other(cluster):
    assert cluster.system.named(Counter, "both").blocking.ask(ThroughRust(5)).value == 5
    assert cluster.odeon("ask", "py.counter/both", "ThroughRust")["value"] == 7
    sent = cluster.odeon("ask", "probe.relay/1", "Send", '{"to": "py.counter/both", "count": 3000}')
    assert (sent["accepted"], sent["returned"], sent["unsettled"]) == (3000, 0, 0)
    assert cluster.odeon("ask", "py.counter/both", "Get")["value"] == 3000


async def test_a_client_has_inboxes_topics_and_watches(cluster):
    counter = cluster.system.named(Counter, "live")
    with cluster.system.inbox(Add) as inbox, await cluster.system.topic(Add, "adds").subscribe() as adds:
        await counter.ask(Greet(inbox.ref))
        assert (await inbox.next(), await adds.next()) == (Add(1), Add(2))
    until(lambda: any("WARN" in line and "app: greeting" in line for line in cluster.log().splitlines()))
    anonymous = await cluster.system.create(Counter)
    anonymous.stop()
    assert (await cluster.system.watch(anonymous)).cause.kind in ("Stopped", "NotRunning")


async def test_an_inbox_that_is_created_without_an_agent_ends_at_the_reconnection():
    with tempfile.TemporaryDirectory() as folder:
        socket = Path(folder, "agent.sock")
        agent = [BIN / "odeon", "agent", "--bootstrap", "--listen=127.0.0.1:0", "--http=off"]
        agent += [f"--data={folder}/data", f"--socket={socket}"]
        status = [BIN / "odeon", "--agent", socket, "status"]
        with running(*agent):
            until(lambda: subprocess.run(status, capture_output=True).returncode == 0)
            system = odeon.connect(socket)
            before = system.inbox(Add)
        assert await asyncio.wait_for(before.next(), 20) is None
        during = system.inbox(Add)
        with running(*agent):
            assert await asyncio.wait_for(during.next(), 20) is None
            await system.stop()


async def test_names_and_members_are_spread_over_the_processes(cluster):
    members = cluster.system.members(await cluster.system.create(Member))
    for actors in (await members.all(), [cluster.system.named(Counter, key) for key in range(10)]):
        assert len({(await actor.ask(Get())).pid for actor in actors}) == 2


def test_threads_share_a_client(cluster):
    counter = cluster.system.named(Counter, "threads")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(counter.blocking.ask, [Add(1)] * 400))
    assert counter.blocking.ask(Get()).value == 400


FORKING = """
import multiprocessing, os, sys, odeon
from worker import Add, Counter

def tell():
    for _ in range(100):
        counter.blocking.tell(Add(1))

counter = odeon.connect().named(Counter, "fork")
for _ in range(3):
    tell()
    if (child := os.fork()) == 0:
        sys.exit(tell())
    assert os.waitpid(child, 0)[1] == 0
    multiprocessing.get_context("fork").Process(target=tell).start()
"""


def test_a_client_works_after_a_fork_and_flushes_at_its_exit(cluster):
    with running(sys.executable, "-c", FORKING, ODEON_AGENT=cluster.socket) as client:
        assert client.wait(60) == 0
    until(lambda: cluster.system.named(Counter, "fork").blocking.ask(Get()).value == 900)


MORE_THAN_THE_LINK_HOLDS = """
import odeon
from worker import Add, Counter, Get

counters = [odeon.connect().named(Counter, key) for key in range(60)]
counters[0].blocking.ask(Get())
input("connected\\n")
for counter in counters * 120:
    counter.blocking.tell(Add(1))
print("told", flush=True)
"""


def test_a_client_waits_at_its_exit_for_an_agent_that_is_paused():
    with (
        dev_cluster(WORKER) as cluster,
        running(
            sys.executable, "-c", MORE_THAN_THE_LINK_HOLDS, stdin=subprocess.PIPE, ODEON_AGENT=cluster.socket
        ) as client,
    ):
        agent = cluster.hosts[0]["pid"]
        client.stdout.readline()
        os.kill(agent, signal.SIGSTOP)
        try:
            print(file=client.stdin, flush=True)
            client.stdout.readline()
            time.sleep(1.5)
        finally:
            os.kill(agent, signal.SIGCONT)
        assert client.wait(60) == 0
        until(lambda: all(cluster.system.named(Counter, key).blocking.ask(Get()).value == 120 for key in range(60)))


def test_a_client_fails_at_its_exit_if_the_agent_stays_paused(tmp_path):
    unclosed = tmp_path / "unclosed"
    program = f"file = open({str(unclosed)!r}, 'w')\nfile.write('kept')\n{MORE_THAN_THE_LINK_HOLDS}"
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
    with (
        dev_cluster(WORKER) as cluster,
        running(sys.executable, "-c", program, ODEON_AGENT=cluster.socket, **pipes) as client,
    ):
        agent = cluster.hosts[0]["pid"]
        client.stdout.readline()
        os.kill(agent, signal.SIGSTOP)
        try:
            _, errors = client.communicate("\n", timeout=60)
        finally:
            os.kill(agent, signal.SIGCONT)
    assert client.returncode == 1
    assert "up to 7200 messages of this process are lost" in errors
    assert unclosed.read_text() == "kept"


WSGI = """
import odeon
from worker import Add, Counter, Get

counter = odeon.connect().named(Counter, "wsgi")
counter.blocking.ask(Add(7))

def app(_, start_response):
    start_response("200 OK", [])
    return [odeon.to_json(counter.blocking.ask(Get()))]
"""


def test_gunicorn_preloads_a_connected_client(cluster, tmp_path):
    (tmp_path / "wsgi.py").write_text(WSGI)
    port = free_port()
    options = ["--preload", "--workers=2", f"--bind=127.0.0.1:{port}", f"--chdir={tmp_path}", "wsgi:app"]
    with running(sys.executable, "-m", "gunicorn", *options, ODEON_AGENT=cluster.socket):
        until(lambda: is_listening(port))
        assert {json.load(urllib.request.urlopen(f"http://127.0.0.1:{port}"))["value"] for _ in range(20)} == {7}


def test_ctrl_c_interrupts_a_blocking_call(cluster):
    script = (
        "import odeon, worker; inbox = odeon.connect().inbox(worker.Add); print(flush=True); odeon.block(inbox.next())"
    )
    with running(sys.executable, "-c", script, stderr=subprocess.PIPE, ODEON_AGENT=cluster.socket) as client:
        client.stdout.readline()
        client.send_signal(signal.SIGINT)
        assert "KeyboardInterrupt" in client.communicate(timeout=20)[1]


def test_a_missing_agent_is_reported_at_the_first_use(tmp_path):
    counter = odeon.connect(tmp_path / "none.sock").named(Counter, 1)
    with pytest.raises(odeon.Unreachable, match=r"none\.sock"):
        counter.blocking.ask(Get())


def test_a_named_actors_task_never_runs_after_the_lease_deadline(tmp_path):
    """The detached task is the same code without the gate. It shows that the event loop has kept running."""
    lease_seconds, gated, detached = 2.0, tmp_path / "gated", tmp_path / "detached"

    def last(path):
        return max(map(float, path.read_text().split()), default=0) if path.exists() else 0

    with dev_cluster(WORKER) as cluster:
        for path in (gated, detached):
            cluster.system.named(Counter, "writer").blocking.ask(Write(str(path), path is detached))
        until(lambda: last(gated))
        os.kill(cluster.hosts[0]["pid"], signal.SIGSTOP)
        try:
            os_state = Path(f"/proc/{cluster.hosts[0]['pid']}/status")
            until(lambda: "(stopped)" in os_state.read_text())
            deadline = time.monotonic() + lease_seconds
            until(lambda: last(detached) > deadline + 1)
            assert last(gated) < deadline
        finally:
            os.kill(cluster.hosts[0]["pid"], signal.SIGCONT)
        until(lambda: last(gated) > deadline)


STUCK_IN_STOPPING = """
import asyncio, pathlib, odeon

class Epoch(odeon.Message[int]):
    pass

class Stuck(odeon.Actor, name="py.stuck", durable="always"):
    def epoch(self, _: Epoch) -> int:
        return self.ctx.epoch

    async def stopping(self) -> None:
        if not (began := pathlib.Path(__file__).with_name("began")).exists():
            began.touch()
            await asyncio.Event().wait()

odeon.run(Stuck)
"""


def test_a_kill_reaches_an_actor_that_is_stuck_in_its_stopping_hook(tmp_path):
    (tmp_path / "app.py").write_text(STUCK_IN_STOPPING)
    with dev_cluster(f"{sys.executable} {tmp_path / 'app.py'}") as cluster:
        epoch = cluster.odeon("ask", "py.stuck/1", "Epoch")
        cluster.odeon("stop", "py.stuck/1")
        until((tmp_path / "began").exists)
        cluster.odeon("stop", "--kill", "py.stuck/1")
        assert cluster.odeon("ask", "py.stuck/1", "Epoch") > epoch

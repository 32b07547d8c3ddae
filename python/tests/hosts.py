"""Real agents and programs. `ODEON_BIN` is the folder with `odeon`, `poll` and `probe`."""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import odeon

TESTS = Path(__file__).parent
ROOT = TESTS.parent.parent
BIN = Path(os.environ.get("ODEON_BIN", ROOT / "target/debug"))
ENVIRONMENT = {**os.environ, "PYTHONPATH": f"{ROOT / 'python'}:{TESTS}", "VIRTUAL_ENV": sys.prefix}


def until(condition, seconds=40):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not become true"
        time.sleep(0.02)
    return result


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def is_listening(port, host="127.0.0.1"):
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


@contextlib.contextmanager
def running(*command, stdin=None, stderr=None, cwd=None, **variables):
    options = {"stdout": subprocess.PIPE, "stderr": stderr, "text": True, "env": {**ENVIRONMENT, **variables}}
    with subprocess.Popen(command, stdin=stdin, cwd=cwd, **options) as process:
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(30)
            finally:
                process.kill()


class Cluster:
    def __init__(self, folder, hosts):
        self.folder, self.hosts = folder, hosts
        self.socket = f"{folder}/odeon/dev/h1/agent.sock"
        self.system = odeon.connect(self.socket)

    def run(self, *arguments):
        variables = {**ENVIRONMENT, "XDG_STATE_HOME": self.folder, "ODEON_AGENT": self.socket}
        return subprocess.run([BIN / "odeon", *arguments], env=variables, capture_output=True, text=True)

    def odeon(self, *arguments):
        done = self.run("--json", *arguments)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def log(self):
        return Path(self.socket).with_name("agent.log").read_text()


@contextlib.contextmanager
def dev_cluster(*workers, hosts=1, stderr=None, **variables):
    command = [BIN / "odeon", "dev", "--json", "--hosts", str(hosts), *workers]
    # The path of a Unix socket is limited, and pytest's folders are too deep for it.
    with (
        tempfile.TemporaryDirectory() as folder,
        running(*command, stderr=stderr, XDG_STATE_HOME=folder, **variables) as dev,
    ):
        text = ""
        while not text.endswith("]\n"):
            text += next(dev.stdout)
        cluster = Cluster(folder, json.loads(text))
        try:
            yield cluster
        finally:
            odeon.block(cluster.system.stop())

"""Fixtures that start Thespian systems, in this process or as whole programs."""

import contextlib
import itertools
import os
import signal
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

import pytest
from thespian import actors
from thespian.actors import ActorSystem, ChildActorExited

import odeon.thespian  # noqa: F401
from hosts import BIN, ENVIRONMENT, dev_cluster, until
from thespian_actors import WAIT, call, received

PORTS = itertools.count(19000)
PRELUDE = """
import logging, os, sys, time
from thespian.actors import *
from thespian.troupe import troupe

class Counter(Actor):
    count = 0
    def receiveMessage(self, message, sender):
        self.count += 1
        self.send(sender, self.count)
"""


class Machine:
    def __init__(self, folder):
        self.folder = Path(folder)
        self.variables = {**ENVIRONMENT, "XDG_STATE_HOME": folder, "PATH": f"{BIN}:{os.environ['PATH']}"}
        self.variables.pop("ODEON_AGENT", None)

    def write(self, code, name="app.py"):
        (self.folder / name).write_text(PRELUDE + textwrap.dedent(code))
        return name

    def start(self, *arguments, **variables):
        # It is not a pipe, because a system that outlives its program keeps the program's output open.
        with open(self.folder / "output", "a") as output:
            command, environment = [sys.executable, "-m", "odeon.thespian", *arguments], self.variables | variables
            return subprocess.Popen(command, cwd=self.folder, env=environment, stdout=output, stderr=output)

    def output(self):
        return (self.folder / "output").read_text()

    def run(self, *arguments, code=0, **variables):
        (self.folder / "output").write_text("")
        assert self.start(*arguments, **variables).wait() == code, self.output()
        return self.output()

    def processes(self):
        """Returns the processes that the programs have started, which all work in this folder."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "cwd").readlink().is_relative_to(self.folder):
                    found.append(int(process.name))
        return found

    def agent(self):
        [agent] = [one for one in self.processes() if Path(f"/proc/{one}/exe").readlink().name == "odeon"]
        return agent


@pytest.fixture
def machine():
    with tempfile.TemporaryDirectory() as folder:
        yield (machine := Machine(folder))
        try:
            until(lambda: not machine.processes())
        finally:
            for process in machine.processes():
                os.kill(process, signal.SIGKILL)


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster(hosts=3) as cluster:
        yield cluster


@pytest.fixture
def start(cluster, monkeypatch):
    """Starts a system. All systems of one test have the first one as their leader."""
    ports = []

    def start(host="h1", processes="2", cluster=cluster, leaders=None, port=None, **capabilities):
        monkeypatch.setenv("ODEON_AGENT", cluster.socket.replace("/h1/", f"/{host}/"))
        monkeypatch.setenv("ODEON_THESPIAN_PROCESSES", processes)
        monkeypatch.setenv("HOST", host)
        ports.append(port or next(PORTS))
        capabilities |= {"Admin Port": ports[-1], "Convention Address.IPv4": leaders or ("127.0.0.1", ports[0])}
        system = ActorSystem("multiprocTCPBase", capabilities, transientUnique=True)
        stack.callback(system.shutdown)
        until(lambda: ports[-1] == ports[0] or status(system).conventionLeader)
        return system

    with contextlib.ExitStack() as stack:
        yield start


def status(system):
    return system.ask(system._systemBase.adminAddr, actors.Thespian_StatusReq(), WAIT)


def exited_children(system, parent):
    return sorted(str(exit.childAddress) for exit in call(system, parent, received, ChildActorExited))


def create_when_possible(system, *arguments, **keywords):
    def attempt():
        with contextlib.suppress(actors.NoCompatibleSystemForActor):
            return system.createActor(*arguments, **keywords)

    return until(attempt)


def parent_of(process):
    return int(Path(f"/proc/{process}/stat").read_text().rpartition(") ")[2].split()[1])


def admin_of(worker):
    """The admin is the supervisor's first child."""
    stats = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            stats.append((path.read_text().rpartition(") ")[2].split(), int(path.parent.name)))
    supervisor = str(parent_of(worker))
    return min((int(fields[19]), process) for fields, process in stats if fields[1] == supervisor)[1]

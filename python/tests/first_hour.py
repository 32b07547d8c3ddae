"""Follows the README of a new project with the wheel in `dist/`, and without Rust. `.ci/long wheel` runs it."""

import contextlib
import glob
import os
import re
import shutil
import subprocess
import tempfile
import time
import venv
from pathlib import Path

import pytest

from hosts import ROOT, free_port, until
from test_developing import Log, edit

pytestmark = pytest.mark.timeout(600)


class Terminal:
    """A shell outside the checkout, with empty caches and a virtualenv that has only the wheel."""

    def __init__(self, home):
        self.home = self.folder = home
        [self.wheel] = ROOT.glob("dist/*.whl")
        venv.create(home / "venv", with_pip=True, symlinks=True)
        (home / "venv/bin/uv").symlink_to(shutil.which("uv"))
        path = [f"{home}/venv/bin", *(one for one in os.get_exec_path() if not shutil.which("cargo", path=one))]
        self.variables = {
            name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "VIRTUAL_ENV")
        }
        self.variables |= {"PATH": ":".join(path), "XDG_STATE_HOME": str(home), "XDG_CACHE_HOME": f"{home}/cache"}
        self.run(f"pip install --quiet '{self.wheel}'")

    def run(self, commands, check=True):
        options = {"cwd": self.folder, "env": self.variables, "stdout": subprocess.PIPE, "text": True}
        return subprocess.run(["bash", "-ec", commands], check=check, **options).stdout

    def new_project(self):
        """Returns the code blocks of its README."""
        self.run("odeon new --python my-shop")
        self.folder /= "my-shop"
        self.variables["PATH"] = f"{self.folder}/.venv/bin:{self.variables['PATH']}"
        return re.findall(r"```sh\n(.*?)```", (self.folder / "README.md").read_text(), re.DOTALL)

    @contextlib.contextmanager
    def dev(self, *arguments):
        log, command = Log(self.home / "dev.log"), ["odeon", "dev", *arguments]
        with log.path.open("w") as file:
            process = subprocess.Popen(command, cwd=self.folder, env=self.variables, stdout=file, stderr=file)
        try:
            yield log
        finally:
            process.terminate()
            process.wait(60)


@pytest.fixture
def terminal():
    with tempfile.TemporaryDirectory() as home:
        yield Terminal(Path(home))


@pytest.mark.parametrize("installer", ["uv", "pip"])
def test_a_new_project_passes_its_tests_and_runs_on_three_hosts(terminal, installer):
    began, port = time.monotonic(), free_port()
    terminal.variables["WEB_ADDRESS"] = f"127.0.0.1:{port}"
    install, requests, _ = terminal.new_project()
    assert "2 passed" in terminal.run(install if installer == "uv" else "pip install -e . httpx pytest\npytest")
    with terminal.dev("--reload") as log:
        assert "h3: web listens" in log.up_to()
        print(f"{installer}: {time.monotonic() - began:.0f} s from `odeon new` to three hosts")
        began = time.monotonic()
        edit(terminal.folder / "src/my_shop/actors.py", "+= add.by", "+= add.by * 2")
        assert "version 2 is running" in log.up_to()
        print(f"{installer}: {time.monotonic() - began:.1f} s for a reload")
        assert terminal.run(requests.replace(":8000", f":{port}")) == "6h1 was killed\n6h1 was restarted\n"


PACKAGE = """
import idna, odeon, rules
class Versions(odeon.Message[str]): ...
class Shop(odeon.Actor, name="shop"):
    def versions(self, _: Versions):
        return f"{idna.__version__} {rules.hello()}"
def main():
    odeon.run(Shop)
"""


def test_a_project_of_uv_deploys_with_its_path_dependency_and_its_locked_versions(terminal):
    terminal.run("uv init --lib rules; uv init --package shop")
    terminal.folder /= "shop"
    terminal.run(f"uv add '{terminal.wheel}' ../rules 'idna>=3'; uv lock --upgrade-package idna==3.6")
    (terminal.folder / "src/shop/__init__.py").write_text(PACKAGE)
    # The hosts' interpreter has neither dependency.
    with terminal.dev() as log:
        log.up_to("Ctrl-C stops")
        terminal.run("uv run odeon --host h1 deploy shop .; rm -r ../rules .venv")
        assert terminal.run("odeon --host h2 ask shop/a Versions") == '"3.6 Hello from rules!"\n'


def import_python_image(name):
    """Builds a stand-in for the official Python image from this machine's files, so that no registry is needed."""
    library = f"/usr/lib/{Path('/usr/bin/python3').resolve().name}"
    programs = ["/bin/sh", "/usr/bin/python3", "/usr/bin/install", "/usr/bin/chmod"]
    extensions = [*glob.glob(f"{library}/lib-dynload/*.so"), ROOT / "python/odeon/_native.abi3.so"]
    linked = set(re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *programs, *extensions], text=True)))
    stubs = [path for stub in ("dl", "pthread", "rt") for path in glob.glob(f"/lib/*/lib{stub}.so.?")]
    files = ["--exclude=config-*", library, *programs, *linked, *stubs, "--no-recursion", "/tmp"]
    subprocess.run(["docker", "import", "-", name], input=subprocess.check_output(["tar", "-ch", *files]), check=True)


def test_the_count_survives_a_killed_container(terminal):
    name, port = f"odeon-python-{os.getpid()}", free_port()
    terminal.variables |= {"PYTHON_IMAGE": name, "COMPOSE_PROJECT_NAME": name, "UV_PYTHON": "/usr/bin/python3"}
    install, _, start = terminal.new_project()
    edit(terminal.folder / "compose.yaml", ":8000:", f":{port}:")
    compose = "docker compose" if terminal.run("docker compose version", check=False) else "docker-compose"

    def curl(host, options=""):
        return terminal.run(f"curl -s -m 20 http://127.0.0.{host}:{port}/counters/a {options}", check=False)

    import_python_image(name)
    try:
        terminal.run(install + start.replace("docker compose", compose))
        until(lambda: re.search("failover +yes", terminal.run(f"{compose} exec -T h3 /odeon status", False)), 90)
        until(lambda: curl(1) == "0")
        assert curl(1, "--json {}") == "1"
        terminal.run(f"{compose} kill h1")
        until(lambda: curl(2) == "1")
    finally:
        terminal.run(f"{compose} logs --tail=20 >&2; {compose} down -v --rmi local -t 5; docker rmi {name}", False)

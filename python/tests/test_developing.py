"""`odeon new --python` and `odeon dev --reload`."""

import contextlib
import re
import shlex
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from hosts import BIN, ENVIRONMENT, ROOT, dev_cluster, free_port, until
from test_bundle import write


def new(path):
    return subprocess.run([BIN / "odeon", "new", "--python", path], env=ENVIRONMENT, capture_output=True, text=True)


@pytest.fixture
def project(tmp_path):
    assert new(tmp_path / "my-shop").returncode == 0
    return tmp_path / "my-shop"


class Log:
    def __init__(self, path):
        self.path, self._read = path, 0

    def up_to(self, text="watching for changes"):
        """Waits for the next occurrence of a text, and returns the output since the previous one."""
        until(lambda: text in self.path.read_text()[self._read :], seconds=90)
        before = self.path.read_text()[self._read :].partition(text)[0]
        self._read += len(before + text)
        return before


@contextlib.contextmanager
def reloading(folder, **options):
    log = Log(folder / "dev.log")
    with log.path.open("w") as file, dev_cluster("--reload", folder, stderr=file, **options) as cluster:
        yield cluster, log


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def test_a_new_project_passes_its_tests_the_linter_and_the_type_checker(project):
    for tool in (
        "pytest -W error",
        "ruff check --select=B,F,I",
        "ruff format --check --line-length=120",
        "mypy --strict src",
    ):
        path = f"{ROOT / 'python'}" + ":src" * tool.startswith("pytest")
        subprocess.run(
            [sys.executable, "-m", *tool.split()], cwd=project, env={**ENVIRONMENT, "PYTHONPATH": path}, check=True
        )


@pytest.mark.parametrize("name", ["json", "class", "fastapi", "odeon-actors"])
def test_a_name_that_would_hide_a_module_is_refused(tmp_path, name):
    assert "already uses the name" in new(tmp_path / name).stderr
    assert not (tmp_path / name).exists()


@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_python_project_follows_its_changes_and_keeps_its_states(project):
    actors, port = project / "src/my_shop/actors.py", free_port()

    def add():
        return httpx.post(f"http://127.0.0.2:{port}/counters/a", json={"by": 1}, timeout=30, trust_env=False).json()

    with reloading(project, hosts=3, WEB_ADDRESS=f"127.0.0.1:{port}") as (cluster, log):
        assert f"h2: web listens on 127.0.0.2:{port}" in (shown := log.up_to())
        assert "INFO worker" in shown and "INFO odeon_" not in shown and "fetching" not in shown
        assert add() == 1
        edit(actors, "+= add.by", "+= add.by * (")
        assert "SyntaxError" in log.up_to()
        assert add() == 2
        for host in ("h1", "h3"):
            cluster.odeon("dev", "--kill", host)
        edit(actors, "* (", "* 10")
        log.up_to("too many hosts are down")
        cluster.odeon("dev", "--restart", "h3")
        assert "is running" in (shown := log.up_to()) and "the deployment failed" not in shown
        assert add() == 12
        cluster.odeon("dev", "--restart", "h1")
        edit(actors, "* 10", "* 100")
        # The rollout fails, because it includes the killed host.
        log.up_to("for h1, h2, h3")
        cluster.odeon("dev", "--kill", "h3")
        assert "the deployment failed" not in log.up_to()
        assert add() == 112


def test_clusters_that_start_together_do_not_compete_for_their_ports():
    all_run = threading.Barrier(4, timeout=60)

    def addresses(_):
        with dev_cluster(hosts=2) as cluster:
            all_run.wait()
            return [host["http"] for host in cluster.hosts]

    with ThreadPoolExecutor(4) as pool:
        assert len({address for found in pool.map(addresses, range(4)) for address in found}) == 8


UPGRADE = """count: list[int] = []

    @odeon.upgrades
    def upgrade(self, old: Old) -> None:
        self.count = [old.count]
"""


@pytest.mark.timeout(300)
def test_a_crashing_version_is_reverted_a_rename_is_refused_and_an_upgrade_is_deployed(project):
    actors, web = project / "src/my_shop/actors.py", project / "src/my_shop/web.py"
    original, taken = actors.read_text(), socket.create_server(("127.0.0.1", 0))
    with taken, reloading(project, WEB_ADDRESS=f"127.0.0.1:{taken.getsockname()[1]}") as (cluster, log):
        assert "the declared port is unavailable" in log.up_to()
        cluster.odeon("ask", "my-shop.counter/a", "Add", "{}")
        # The process exits only after its trial would have ended.
        edit(web, "return app", crash := 'return __import__("atexit").register(__import__("time").sleep, 1.5) and typo')
        assert "version 1 is running" in (shown := log.up_to()) and "discard" not in shown
        edit(web, crash, "return app")
        log.up_to()
        actors.write_text(original.replace("count: int", "total: int").replace("self.count", "self.total"))
        assert "the deployment was refused" in log.up_to()
        old = "import dataclasses\n@dataclasses.dataclass\nclass Old:\n    count: int\n"
        actors.write_text(
            old + original.replace("count: int = 0\n", UPGRADE).replace("return self.count", "return self.count[0]")
        )
        assert (
            "repeating the deployment with --no-way-back" in (shown := log.up_to()) and "deployment failed" not in shown
        )
        assert cluster.odeon("ask", "my-shop.counter/a", "Count") == 1


@pytest.mark.timeout(300)
def test_the_printed_command_deploys_over_an_actor_that_cannot_be_saved(project):
    edit(actors := project / "src/my_shop/actors.py", "+= add.by", "+= add.by / 2")
    edit(actors, "durable=True", 'durable=True, within="1s"')
    with reloading(project, WEB_ADDRESS=f"127.0.0.1:{free_port()}") as (cluster, log):
        log.up_to()
        assert "expected int, but got float" in cluster.run("ask", "my-shop.counter/a", "Add", "{}").stderr
        edit(actors, " / 2", "")
        [command] = re.findall(r"the error names to `odeon (.*?)`", log.up_to())
        cluster.odeon(*shlex.split(command), "--discard-unsaved")
        assert cluster.odeon("ask", "my-shop.counter/a", "Add", "{}") == 1


# It runs the probe, because compiling Odeon again would take minutes.
LAUNCHER = """
use std::os::unix::process::CommandExt;
fn main() { panic!("{} {}", std::process::Command::new("PROBE").exec(), local::NUMBER) }
"""


def manifest(name):
    return f"package = {{ name = '{name}', edition = '2021' }}\n"


def test_a_crate_is_built_again_when_its_dependency_changes(tmp_path):
    write(tmp_path / "local", {"Cargo.toml": manifest("local"), "src/lib.rs": "pub const NUMBER: u8 = 1;"})
    own = manifest("app") + "dependencies.local.path = '../local'"
    write(tmp_path / "app", {"Cargo.toml": own, "src/main.rs": LAUNCHER.replace("PROBE", str(BIN / "probe"))})
    with reloading(tmp_path / "app") as (_, log):
        assert "version 1 is running" in log.up_to()
        edit(tmp_path / "local/src/lib.rs", "1", "two")
        assert "cannot find value `two`" in log.up_to()
        edit(tmp_path / "local/src/lib.rs", "two", "2")
        assert "version 2 is running" in log.up_to()


def test_stopping_ends_a_running_build(tmp_path):
    write(tmp_path, {"Cargo.toml": "", "cargo": "#!/bin/sh\nsleep 100 &\necho $! builds >&2\nwait"})
    (tmp_path / "cargo").chmod(0o755)
    with reloading(tmp_path, PATH=f"{tmp_path}:{ENVIRONMENT['PATH']}") as (_, log):
        compiler = Path("/proc", log.up_to(" builds").split()[-1], "exe")
        assert compiler.exists()
    until(lambda: not compiler.exists())

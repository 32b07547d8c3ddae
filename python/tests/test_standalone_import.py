"""A standalone program's states move to a cluster. This file is also that program."""

import asyncio
import importlib
import json
import shutil
import subprocess
import sys

import pytest

import odeon
from hosts import BIN, ENVIRONMENT, ROOT, dev_cluster, running, until

CLUB = ROOT / "tests/data/4/club.py"


class Put(odeon.Message[int]):
    cents: int


class Remind(odeon.Message[None]): ...


class Fill(odeon.Message[None]): ...


class Show(odeon.Message[tuple[str, int]]): ...


class Vault(odeon.Actor, name="py.vault", durable="always"):
    cents: int = 0
    log: odeon.Table[int, int] = odeon.Table()

    def __init__(self, owner: str) -> None:
        self._owner = owner
        self.cents = len(owner)

    def put(self, put: Put) -> int:
        self.cents += put.cents
        return self.cents

    def fill(self, _: Fill) -> None:
        self.log.update((number, number) for number in range(50_000))

    def remind(self, _: Remind) -> None:
        self.ctx.remind_every("interest", "1s", Put(0))

    @odeon.reads
    def show(self, _: Show) -> tuple[str, int]:
        return self._owner, self.cents


def odeon_command(*arguments):
    return subprocess.run([BIN / "odeon", *arguments], env=ENVIRONMENT, capture_output=True, text=True, timeout=30)


def pay_standalone(folder):
    command = [BIN / "probe", "account", "first", "5"]
    return int(subprocess.check_output(command, cwd=folder, env=ENVIRONMENT, timeout=30))


@pytest.mark.parametrize("data", [".odeon/probe", ".odeon/probe/states"])
def test_an_agent_refuses_the_folder_and_names_the_command_that_imports_it(tmp_path, data):
    assert [pay_standalone(tmp_path) for _ in range(2)] == [5, 10]
    refused = odeon_command("agent", "--bootstrap", "--listen=127.0.0.1:0", "--http=off", "--data", tmp_path / data)
    assert refused.returncode == 6 and not (tmp_path / data / "identity.json").exists(), refused
    _, *command = refused.stderr.split("`")[1].split()
    with dev_cluster(f"{BIN / 'probe'} account first") as cluster:
        assert cluster.odeon(*command) == {"states": 1}
        assert cluster.odeon("ask", "probe.account/ann", "Pay", '{"cents": 1}') == 11
    assert pay_standalone(tmp_path) == 15


def stored_workflow(cluster, name):
    lines = map(json.loads, cluster.run("state", "export", "-").stdout.splitlines())
    return next(line["shapes"]["#workflow"] for line in lines if line.get("name") == name and "shapes" in line)


def test_the_folder_of_a_killed_program_arrives_with_its_tables_and_its_unfinished_work(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(CLUB.parent)
    club = importlib.import_module("club")
    states = shutil.copytree(CLUB.with_name("club-states"), tmp_path / "states")
    with dev_cluster() as cluster:
        assert cluster.odeon("state", "import", tmp_path) == {"states": club.MEMBERS}
        cluster.odeon("run", sys.executable, "--", CLUB)
        until(lambda: "club.member" in cluster.run("types").stdout)
        first, last = (cluster.system.existing(club.Member, key).blocking for key in ("0", "7"))
        office = cluster.system.named(club.Member, "office").blocking
        # Nothing has asked the first member yet, so the cluster has woken it for its delivery.
        until(lambda: office.ask(club.Notes()) == ["joined"])
        until(lambda: first.ask(club.Notes()) == ["paid 500", "reminded", "tick"])
        assert first.ask(club.Rows()) == [(number, f"{number:050}") for number in range(club.ROWS)]
        # The key is more than a day old, so a repeat would run again.
        assert b"\x04once".hex() in stored_workflow(cluster, "club.member/0")
        assert [first.ask(club.Visit()), last.ask(club.Visit())] == [5, 4]
        assert "late" in cluster.run("reminders").stdout
    assert (states / ".lock").is_dir()


def write_vaults(folder, reminding=()):
    async def write():
        async with odeon.local(states=folder) as system:
            await (await system.create(Vault, "Ann", global_name="used")).ask(Put(10), idempotency_key="once")
            await (await system.create(Vault, "Bobby", global_name="py.vault/unused")).ask(Show())
            for key in reminding:
                await system.named(Vault, key).ask(Remind())

    asyncio.run(write())


def test_created_actors_keep_their_arguments_and_get_the_policy_of_their_type(tmp_path):
    write_vaults(tmp_path)
    with dev_cluster(hosts=2) as cluster:
        assert cluster.odeon("state", "import", tmp_path) == {"states": 2}
        cluster.odeon("--host", "h2", "run", sys.executable, "--", __file__)
        until(lambda: "py.vault" in cluster.run("--host", "h2", "types").stdout)
        until(lambda: cluster.run("ask", "used", "Show").returncode == 0)
        for _ in range(2):
            shown = [cluster.odeon("ask", name, "Show") for name in ("used", "py.vault/unused")]
            assert shown == [["Ann", 13], ["Bobby", 5]]
            for name in ("used", "py.vault/unused"):
                cluster.odeon("stop", name)
            until(lambda: [row["state"] for row in cluster.odeon("names")] == ["dormant"] * 2)
        assert cluster.odeon("ask", "used", "Put", '{"cents": 10}', "--idempotency-key=once") == 13


def test_nothing_is_imported_if_the_result_could_be_incomplete(tmp_path):
    states = tmp_path / "states"

    def refusal():
        refused = cluster.run("state", "import", tmp_path)
        assert refused.returncode == 1 and json.loads(cluster.run("--json", "state", "list").stdout) == [], refused
        return refused.stderr

    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        assert "has no states of a standalone program" in refusal()
        write_vaults(states, reminding="ab")
        assert "Stop the workers of py.vault" in refusal()
        with running(sys.executable, __file__, stderr=subprocess.PIPE, ODEON_DATA=tmp_path) as program:
            assert any("states are kept in" in line for line in program.stderr)
            assert "in use by another program" in refusal()
        (states / "used.state").write_bytes((states / "used.state").read_bytes()[:-1])
        assert "used.state: the file is damaged" in refusal()


def test_a_folder_with_a_lost_page_is_imported_only_if_that_loss_is_accepted(tmp_path):
    async def write():
        async with odeon.local(states=tmp_path) as system:
            await (await system.create(Vault, "Ann", global_name="py.vault/ann")).ask(Fill())

    asyncio.run(write())
    max(tmp_path.glob("*.tables/*/*"), key=lambda page: page.stat().st_size).unlink()
    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        refused = cluster.run("state", "import", tmp_path)
        assert refused.returncode == 1 and "pass --allow-data-loss" in refused.stderr, refused
        assert cluster.odeon("state", "import", tmp_path, "--allow-data-loss") == {"states": 1}
        assert cluster.odeon("ask", "py.vault/ann", "Show") == ["Ann", 3]
        assert '"table":"log"' in cluster.run("state", "export", "-").stdout


if __name__ == "__main__":
    odeon.run(Vault, processes=1)

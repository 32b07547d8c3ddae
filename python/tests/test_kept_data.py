"""The Python states and the bundle that earlier releases wrote. `tests/data/README.md` describes them."""

import asyncio
import importlib
import os
import platform
import shutil
import sys

import odeon
from hosts import BIN, ROOT, dev_cluster, until

DATA = ROOT / "tests/data/3"
CLUB = ROOT / "tests/data/4"
NOTES = ["paid 500", "reminded", "tick"]


async def test_states_open_and_their_reminders_and_deliveries_finish(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(DATA)
    ledger = importlib.import_module("ledger")
    states = shutil.copytree(DATA / "ledger-states", tmp_path / "states")
    async with odeon.local(ledger.Payer, states=states) as system, asyncio.timeout(30):
        assert await system.named(ledger.Customer, "zoë").ask(ledger.Show()) == ledger.DETAILS
        while (bob := await system.named(ledger.Payer, "bob").ask(ledger.Totals())).received < 2:
            await asyncio.sleep(0.02)
        assert bob == ledger.Sums(balance=530, received=2)
        assert await system.named(ledger.Payer, "ann").ask(ledger.Totals()) == ledger.Sums(balance=-530, sent=2)


def test_a_bundle_is_deployed_and_runs(tmp_path):
    # The bundle has no native code, so only its first line ties it to an interpreter and a processor.
    here = f"python3.{sys.version_info.minor} {platform.machine()}".encode()
    bundle = tmp_path / "boards.bundle"
    bundle.write_bytes((DATA / "boards.bundle").read_bytes().replace(b"python3.11 x86_64", here, 1))
    with dev_cluster(PATH=f"{BIN}:{os.environ['PATH']}") as cluster:
        cluster.odeon("deploy", "boards", bundle)
        assert cluster.odeon("ask", "probe.board/a", "Score", '{"player": "ann", "points": 1}')["scores"] == 1


async def test_a_killed_folder_opens_with_its_journal_tables_tasks_and_schedules(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(CLUB)
    club = importlib.import_module("club")
    states = shutil.copytree(CLUB / "club-states", tmp_path / "states")
    async with odeon.local(club.Member, states=states) as system, asyncio.timeout(30):
        members = [system.named(club.Member, str(key)) for key in range(club.MEMBERS)]
        assert [await member.ask(club.Visit()) for member in members] == [5] + [4] * (club.MEMBERS - 1)
        assert await members[0].ask(club.Rows()) == [(number, f"{number:050}") for number in range(club.ROWS)]
        for key, notes in [("0", NOTES), ("office", ["joined"])]:
            while await system.named(club.Member, key).ask(club.Notes()) != notes:
                await asyncio.sleep(0.02)


def test_an_exported_actor_finishes_its_task_reminders_and_delivery():
    with dev_cluster(CLUB / "club.py") as cluster:
        cluster.odeon("state", "import", CLUB / "export.jsonl")
        assert len(cluster.odeon("ask", "club.member/0", "Rows")) == 300
        until(lambda: cluster.odeon("ask", "club.member/0", "Notes") == NOTES)
        until(lambda: cluster.odeon("ask", "club.member/office", "Notes") == ["joined"])

"""The Python states and the bundle that release 0.1.2 wrote. `tests/data/README.md` describes them."""

import asyncio
import importlib
import os
import platform
import shutil
import sys

import odeon
from hosts import BIN, ROOT, dev_cluster

DATA = ROOT / "tests/data/3"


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

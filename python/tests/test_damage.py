"""A state folder is damaged after a crash, and a host lacks a time zone. This file is also the program."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

import odeon
from hosts import ENVIRONMENT

ACTORS, ROUNDS = 8, 30


class Write(odeon.Message[None]): ...


class Check(odeon.Message[int]): ...


class Schedule(odeon.Message[None]):
    zone: str


class Ledger(odeon.Actor, name="py.damaged_ledger", durable=True):
    rounds: int = 0
    rows: odeon.Table[int, str] = odeon.Table()

    def write(self, _: Write) -> None:
        self.rounds += 1
        for key in range(5):
            self.rows.insert(key, str(self.rounds) * 1000)

    @odeon.reads
    async def check(self, _: Check) -> int:
        assert {row for _, row in await self.rows.range()} <= {str(self.rounds) * 1000}
        return self.rounds

    def schedule(self, schedule: Schedule) -> None:
        self.ctx.remind_cron("daily", "0 9 * * *", schedule.zone, Write())


def run(action, folder, **variables):
    command = [sys.executable, __file__, action, folder]
    return subprocess.run(command, env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize("damage", ["cut", "removed"])
def test_a_damaged_journal_is_refused_and_its_advice_keeps_the_tables_readable(tmp_path, damage):
    crashed = run("crash", tmp_path)
    assert crashed.returncode == 9, crashed
    journal = tmp_path / "journal"
    if damage == "cut":
        os.truncate(journal, journal.stat().st_size // 2)
    else:
        journal.unlink()
    refused = run("check", tmp_path)
    assert refused.returncode == 1 and "ODEON_ALLOW_DATA_LOSS=1" in refused.stderr, refused
    accepted = run("check", tmp_path, ODEON_ALLOW_DATA_LOSS="1")
    assert accepted.returncode == 0 and int(accepted.stdout) > ROUNDS // 2, accepted
    assert run("check", tmp_path).stdout == accepted.stdout


def test_a_zone_that_the_host_lacks_comes_from_the_built_in_database(tmp_path):
    (zones := tmp_path / "zones").mkdir()
    (zones / "Other").write_bytes(b"TZif")
    scheduled = run("schedule", tmp_path / "states", TZDIR=str(zones))
    assert scheduled.returncode == 0, scheduled


async def main(action: str, folder: Path) -> None:
    async with odeon.local(Ledger, states=folder) as system:
        ledgers = [system.named(Ledger, str(key)) for key in range(ACTORS)]
        if action == "schedule":
            await ledgers[0].ask(Schedule("Asia/Calcutta"))
        elif action == "check":
            print(min([await ledger.ask(Check()) for ledger in ledgers]))
        else:
            for done in range(10 * ROUNDS):
                await asyncio.gather(*(ledger.ask(Write()) for ledger in ledgers))
                if done >= ROUNDS and (folder / "expected/journal").exists():
                    os._exit(9)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], Path(sys.argv[2])))

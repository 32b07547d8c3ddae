"""Every way in which new code arrives, with every kind of schema change, for a Rust and for a Python program."""

import contextlib
import json
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from hosts import BIN, ENVIRONMENT, TESTS, dev_cluster, running, until

# The new code runs and has the value.
KEEPS = "keeps"
# The new code does not run. The operator is told of the field, and the old code still has the value.
REFUSES = "refuses"


class Change(NamedTuple):
    old: str
    new: str
    field: str
    verdict: str
    paid: int = 500
    converted: int | None = None


CHANGES = {
    "added": Change("first", "visits", "visits", KEEPS),
    "removed": Change("visits", "first", "visits", KEEPS),
    "widened": Change("first", "wide", "cents", KEEPS),
    "narrowed": Change("wide", "first", "cents", KEEPS),
    "narrowed too far": Change("wide", "first", "cents", REFUSES, paid=2**40),
    "unused variant removed": Change("more_kinds", "kind", "kind.Business", KEEPS),
    "renamed with was": Change("first", "declared", "cents", KEEPS),
    "renamed": Change("first", "renamed", "cents", REFUSES),
    "renamed in a struct": Change("city", "town", "home.city", REFUSES),
    "removed in a struct": Change("address", "city", "home.street", REFUSES),
    "purged in a struct": Change("address", "purging", "home.street", KEEPS),
    "replaced by another type": Change("notes", "visits", "notes", REFUSES),
    "retyped": Change("notes", "counted", "notes", REFUSES),
    "list with duplicates to set": Change("listed", "distinct", "card.limits", REFUSES),
    "values restricted": Change("listed", "restricted", "card.limits", REFUSES),
    "converted": Change("first", "euros", "cents", KEEPS, converted=5),
    "conversion fails": Change("first", "thirds", "cents", REFUSES, converted=0),
    "conversion omits a field": Change("visits", "omitting", "visits", REFUSES, converted=0),
}


# The places outside the fields of a state. Nothing stores the last two, so they cross only while both builds run.
STORED_PLACES = ["row", "arguments", "message", "reply"]
LIVE_PLACES = ["item", "topic"]


def run(*command, **variables):
    return subprocess.run(command, env={**ENVIRONMENT, **variables}, capture_output=True, text=True, timeout=120)


def balance_in(done):
    return int(done.stdout) if done.returncode == 0 else None


def judge(change, is_accepted, told, balance, old_balance):
    """Returns the outcome of a cell. It fails if the value was lost, or withheld without naming the field."""
    if is_accepted:
        assert balance == (change.converted or change.paid), (change, told)
        return KEEPS
    assert f"`{change.field}`" in told, (change, told)
    assert balance in (None, change.paid) and old_balance() == change.paid, (change, told)
    return REFUSES


class Host:
    def __init__(self, folder, language, script="accounts.py"):
        self.data = f"{folder}/data"
        is_rust = language == "rust"
        self.program = str(BIN / "probe") if is_rust else shutil.copy(TESTS / script, tempfile.mkdtemp(dir=folder))
        self.command = [self.program] if is_rust else [sys.executable, self.program]
        self.python = "off" if is_rust else sys.executable

    def odeon(self, *arguments):
        return run(BIN / "odeon", "--agent", f"{self.data}/agent.sock", *arguments)

    def pay(self, cents=0):
        return balance_in(self.odeon("ask", "probe.account/ann", "Pay", json.dumps({"cents": cents}), "--timeout=30s"))

    def deploy(self, version, *flags):
        return self.odeon("deploy", "bank", self.program, *flags, "--", "account", version)

    @contextlib.contextmanager
    def agent(self, version=None):
        """Runs an agent until it is ready or has refused its worker, and yields whether it is ready."""

        def settled():
            health = self.odeon("health")
            return (health.returncode == 0 or "--allow-data-loss" in health.stderr) and health

        flags = ["--bootstrap", "--listen=127.0.0.1:0", "--http=off", "--data", self.data, "--python", self.python]
        worker = ["--worker", " ".join([*self.command, "account", version])] if version else []
        with running(BIN / "odeon", "agent", *flags, *worker):
            yield until(settled).returncode == 0


def roll_out(host, change, command):
    first = host.deploy(change.old, "--force")
    assert first.returncode == 0 and host.pay(change.paid) == change.paid, first
    done = command(*(["--no-way-back"] if change.converted is not None else []))
    assert ("odeon.Was(" if host.python == "off" else "#[data(was") not in done.stdout + done.stderr
    return judge(change, done.returncode == 0, done.stdout + done.stderr, host.pay(), host.pay)


def deploy(host, change):
    with host.agent():
        return roll_out(host, change, lambda *flags: host.deploy(change.new, *flags))


def rollback(host, change):
    with host.agent():
        assert host.deploy(change.new).returncode == 0
        return roll_out(host, change, lambda *flags: host.odeon("rollback", "bank", *flags))


def worker(host, change):
    def pay_old(cents=0):
        with host.agent(change.old):
            return host.pay(cents)

    assert pay_old(change.paid) == change.paid
    with host.agent(change.new) as is_ready:
        told, balance = host.odeon("doctor").stdout, host.pay()
    return judge(change, is_ready, told, balance, pay_old)


def worker_beside(host, change):
    with host.agent(change.old):
        assert host.pay(change.paid) == change.paid
        done = host.odeon("run", *host.command, "account", change.new)
        return judge(change, done.returncode == 0, done.stderr, host.pay(), host.pay)


def standalone(host, change):
    def pay(version, cents=0, **variables):
        return run(*host.command, "account", version, str(cents), ODEON_DATA=host.data, **variables)

    assert balance_in(pay(change.old, change.paid)) == change.paid
    done = pay(change.new)
    is_accepted = "ODEON_ALLOW_DATA_LOSS=1" not in done.stderr
    outcome = judge(change, is_accepted, done.stderr, balance_in(done), lambda: balance_in(pay(change.old)))
    assert ("odeon.Was(" if host.python == "off" else "#[data(was") not in done.stderr
    if change is CHANGES["renamed"]:
        assert f"`{change.field}`" in pay(change.new, ODEON_ALLOW_DATA_LOSS="1").stderr
        assert pay(change.new).returncode == 0, "the folder remembers the decision"
        assert balance_in(pay(change.old)) == change.paid
    return outcome


@pytest.mark.parametrize("rows", [list(CHANGES)[:9], list(CHANGES)[9:]], ids=["first_rows", "last_rows"])
@pytest.mark.parametrize(
    ("arrive", "language"),
    [
        (deploy, "rust"),
        (worker, "rust"),
        (standalone, "rust"),
        (standalone, "python"),
        pytest.param(rollback, "rust", marks=pytest.mark.long),
        *(pytest.param(arrive, "python", marks=pytest.mark.long) for arrive in (deploy, rollback, worker)),
    ],
)
def test_new_code_keeps_the_value_or_is_refused_however_it_arrives(arrive, language, rows):
    def outcome(name):
        with tempfile.TemporaryDirectory() as folder:
            return arrive(Host(folder, language), CHANGES[name])

    # The cells mostly wait for their processes.
    with ThreadPoolExecutor(4) as pool:
        found = dict(zip(rows, pool.map(outcome, rows), strict=True))
    assert found == {name: CHANGES[name].verdict for name in rows}


@pytest.mark.parametrize(
    "arrive",
    [worker_beside, standalone, *(pytest.param(one, marks=pytest.mark.long) for one in (deploy, rollback, worker))],
)
def test_a_renamed_field_is_kept_or_refused_wherever_it_crosses_between_builds(arrive):
    def outcome(change):
        with tempfile.TemporaryDirectory() as folder:
            return arrive(Host(folder, "python", "crossings.py"), change)

    places = STORED_PLACES + LIVE_PLACES * (arrive not in (worker, standalone))
    paths = {"row": "rows.cents", "message": "amount.cents", "topic": "amount.cents"}
    changes = [
        Change(f"{place}-first", f"{place}-{version}", paths.get(place, "cents"), verdict)
        for place in places
        for version, verdict in [("renamed", REFUSES), ("declared", KEEPS)]
    ]
    with ThreadPoolExecutor(4) as pool:
        assert [*pool.map(outcome, changes)] == [change.verdict for change in changes]


def test_the_plan_tries_an_upgrade_on_every_stored_state_and_saves_none():
    with tempfile.TemporaryDirectory() as folder, (host := Host(folder, "python")).agent("first"):
        for key, cents in {"ann": 300, "bob": 301, "eve": 303}.items():
            host.odeon("ask", f"probe.account/{key}", "Pay", json.dumps({"cents": cents}))
        refused = host.deploy("thirds", "--no-way-back")
        example = "For example, {cents: 300} of probe.account/ann becomes {thirds: 100}"
        assert f"converted 2 stored states. {example}" in refused.stdout
        assert refused.returncode == 1 and "divided. This affects probe.account/bob." in refused.stderr
        assert json.loads(host.odeon("state", "show", "probe.account/ann").stdout) == {"cents": 300}


def test_an_actor_does_not_start_in_a_version_that_would_drop_its_value(tmp_path):
    def ask(message, **fields):
        return cluster.run("ask", name, message, json.dumps(fields))

    name, app = "probe.account/ann", shutil.copy(TESTS / "accounts.py", tmp_path)
    with dev_cluster(hosts=2) as cluster, ThreadPoolExecutor(1) as pool:
        cluster.odeon("deploy", "bank", app, "--", "account", "city")
        assert ask("Pay", cents=5).returncode == 0
        cluster.odeon("move", name, "h1")
        canary = ["--canary=h1", "--trial=10m", "--", "account", "crashing"]
        pool.submit(cluster.run, "deploy", "bank", app, *canary)
        until(lambda: ask("Move", street="Via Appia").returncode == 0)
        assert cluster.run("rollback", "bank").returncode == 6

        assert "could lose its values" in cluster.run("move", name, "h2").stderr
        assert balance_in(ask("Pay", cents=1)) == 6

        cluster.odeon("stop", name)
        until(lambda: cluster.odeon("names")[0]["state"] == "dormant")
        moved = cluster.run("move", name, "h2")
        assert moved.returncode != 0 and "`home.street` would be dropped" in moved.stderr, moved

        cluster.odeon("deploy", "bank", app, "--", "account", "address")
        cluster.odeon("move", name, "h2")
        assert balance_in(ask("Pay", cents=1)) == 7
        assert json.loads(cluster.run("state", "show", name).stdout)["home"] == {"city": "Rome", "street": "Via Appia"}


def test_an_actor_does_not_start_in_a_version_that_would_merge_the_items_of_a_row(tmp_path):
    def tag(key, *tags):
        return balance_in(cluster.run("ask", f"notes.note/{key}", "Tag", json.dumps({"tags": tags})))

    app = shutil.copy(TESTS / "tagged_rows.py", tmp_path)
    with dev_cluster(hosts=2) as cluster, ThreadPoolExecutor(1) as pool:
        cluster.odeon("deploy", "notes", app, "--", "set")
        for key in ["repeated", "distinct"]:
            assert tag(key, "a") == 1
            cluster.odeon("move", f"notes.note/{key}", "h1")
        pool.submit(cluster.run, "deploy", "notes", app, "--canary=h1", "--trial=10m", "--", "list")
        until(lambda: tag("repeated", "a") == 2)
        assert cluster.run("rollback", "notes").returncode == 6
        for key in ["repeated", "distinct"]:
            cluster.odeon("stop", f"notes.note/{key}")
        until(lambda: all(name["state"] == "dormant" for name in cluster.odeon("names")))

        moved = cluster.run("move", "notes.note/repeated", "h2")
        assert moved.returncode != 0 and "row 0 of the table `rows`" in moved.stderr, moved
        cluster.odeon("move", "notes.note/distinct", "h2")
        assert tag("distinct", "b") == 2

        cluster.odeon("deploy", "notes", app, "--", "list")
        assert tag("repeated") == 2


def test_a_failed_rollout_is_not_reverted_if_that_would_drop_a_stored_value():
    def home():
        return json.loads(host.odeon("state", "show", "probe.account/ann").stdout)["home"]

    with tempfile.TemporaryDirectory() as folder, (host := Host(folder, "python")).agent():
        assert host.deploy("city").returncode == 0 and host.pay(5) == 5
        reverted = host.deploy("not_starting")
        assert "on purpose" in reverted.stderr and "Currently, version 1 is running" in reverted.stderr, reverted
        assert host.pay() == 5

        with ThreadPoolExecutor(1) as pool:
            rollout = pool.submit(host.deploy, "crashing", "--trial=60s")
            until(lambda: host.odeon("ask", "probe.account/ann", "Move", '{"street": "Via Appia"}').returncode == 0)
            host.odeon("ask", "probe.account/ann", "Crash")
        stopped = rollout.result()
        assert stopped.returncode == 1 and "`home.street`" in stopped.stderr, stopped
        assert "`odeon rollback bank --allow-data-loss`" in stopped.stderr
        assert host.pay(1) == 6 and home() == {"city": "Rome", "street": "Via Appia"}
        until(lambda: "the rollout of bank has stopped" in host.odeon("status").stdout)

        assert host.odeon("rollback", "bank", "--allow-data-loss").returncode == 0
        assert host.pay(1) == 7 and home() == {"city": "Rome"}
        until(lambda: "has stopped" not in host.odeon("status").stdout)


@pytest.mark.long
def test_the_plan_finds_the_one_of_100_000_states_whose_upgrade_fails(tmp_path):
    with tempfile.TemporaryDirectory() as folder, (host := Host(folder, "python")).agent("first"):
        host.pay(300)
        host.odeon("state", "export", "--no-count", tmp_path / "ann")
        ann = (tmp_path / "ann").read_text()
        lines = [ann.replace("account/ann", f"account/{key}") for key in range(1, 100_000)]
        lines[77_776] = lines[77_776].replace('"cents":300', '"cents":301')
        (tmp_path / "all").write_text("".join(lines))
        imported = host.odeon("state", "import", tmp_path / "all")
        assert imported.returncode == 0, imported
        began = time.monotonic()
        refused = host.deploy("thirds", "--no-way-back", "--dry-run")
        print(f"the dry run over 100,000 states took {time.monotonic() - began:.1f} s")
        assert "converted 99999 stored states" in refused.stdout
        assert refused.returncode == 1 and "divided. This affects probe.account/77777." in refused.stderr


def test_a_standalone_program_refuses_a_renamed_or_volatile_type_and_fails_if_its_final_save_fails(tmp_path):
    program = """
import odeon, sys
class Fill(odeon.Message[None]):
    size: int
class Box(odeon.Actor, name=sys.argv[1], durable=sys.argv[2] != "0"):
    text: str = ""
    def fill(self, fill: Fill):
        self.text = "x" * fill.size
async def serve(system):
    await system.named(Box, "a").ask(Fill(int(sys.argv[2])))
odeon.run(Box, serve=serve)
"""
    (tmp_path / "box.py").write_text(program)
    first, renamed, volatile, too_large = (
        run(sys.executable, tmp_path / "box.py", *arguments, ODEON_DATA=str(tmp_path / "data"))
        for arguments in [("box", "1"), ("crate", "1"), ("box", "0"), ("box", "2000000")]
    )
    assert (first.returncode, renamed.returncode) == (0, 1) and 'was = "box"' in renamed.stderr, renamed
    assert volatile.returncode == 1 and "not durable any more" in volatile.stderr, volatile
    assert too_large.returncode == 1 and "box/a" in too_large.stderr.splitlines()[-1], too_large


# The first version makes a delivery that has to wait, because its receiver cannot start.
TRANSFER = """
import asyncio, odeon, sys
from typing import Annotated
version = sys.argv[2]
class Pay(odeon.Message[int]):
    cents: int
class Deposit(odeon.Message[None], name="bank.Credit" if version == "message" else "bank.Deposit"):
    if version == "field":
        amount: int = 0
    elif version == "declared":
        amount: Annotated[int, odeon.Was("cents")] = 0
    else:
        cents: int = 0
class Vault(odeon.Actor, name="bank.vault", durable="always"):
    total: int = 0
    def started(self):
        assert version != "first"
    def deposit(self, deposit: Deposit):
        self.total += deposit.amount
    def pay(self, _: Pay):
        return self.total
class Account(odeon.Actor, name="probe.account", durable="always"):
    paid: int = 0
    def pay(self, pay: Pay):
        vault = self.ctx.named(Vault, "v")
        if not pay.cents:
            return self.ctx.forward(vault, pay)
        self.ctx.deliver(vault, Deposit(pay.cents))
        return pay.cents
async def serve(system):
    while not (total := await system.named(Account, "ann").ask(Pay(int(sys.argv[3])))):
        await asyncio.sleep(0.05)
    print(total)
odeon.run(Account, Vault, serve=serve if sys.argv[3:] else None)
"""


def transfer_in_worker(host, version, cents):
    with host.agent(version) as is_ready:
        return until(lambda: host.pay(cents)) if is_ready else host.odeon("health").stderr


def transfer_in_first_deploy(host, version, cents):
    if version == "first":
        return transfer_in_worker(host, version, cents)
    with host.agent():
        done = host.deploy(version)
        return done.stdout + done.stderr if done.returncode else until(host.pay)


def transfer_standalone(host, version, cents):
    done = run(*host.command, "account", version, str(cents), ODEON_DATA=host.data)
    return balance_in(done) or done.stderr


@pytest.mark.parametrize(
    "transfer",
    [transfer_in_worker, pytest.param(transfer_in_first_deploy, marks=pytest.mark.long), transfer_standalone],
)
def test_a_rename_is_refused_while_a_delivery_holds_the_message(transfer):
    with tempfile.TemporaryDirectory() as folder:
        host = Host(folder, "python")
        Path(host.program).write_text(TRANSFER)
        assert transfer(host, "first", 500) == 500
        for version, advice in [("field", 'odeon.Was("cents")'), ("message", 'was="bank.Deposit"')]:
            refusal = transfer(host, version, 0)
            assert advice in refusal and "probe.account/ann" in refusal, refusal
        assert transfer(host, "declared", 0) == 500

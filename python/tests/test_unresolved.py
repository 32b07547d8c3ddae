"""Work that cannot finish is kept and reported, and does not stop other work."""

import asyncio
import json
import sys
from urllib.request import urlopen

import pytest

import odeon
import unresolved
from hosts import dev_cluster, until
from unresolved import Account, Cancel, Exporter, Pay, Run


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster() as cluster:
        cluster.odeon("run", sys.executable, "--", unresolved.__file__)
        until(lambda: cluster.run("ask", "test.account/probe", "Balance").returncode == 0)
        yield cluster


def ask(cluster, actor, message, **fields):
    done = cluster.run("ask", actor, message, json.dumps(fields))
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout or "null")


def problems(cluster, actor):
    return {problem["kind"]: problem for problem in cluster.odeon("status")["problems"] if problem["subject"] == actor}


def lines(log):
    return log.read_text().splitlines() if log.exists() else []


def test_an_operator_retries_or_discards_the_deliveries_that_no_hook_has_taken(cluster):
    sender, receiver = "test.account/ann", "test.account/bob"
    ask(cluster, sender, "Pay", to="bob", count=4)
    problem = until(lambda: problems(cluster, sender).get("rejected_delivery"))
    assert "the account is closed" in problem["cause"]
    until(lambda: [row["rejected"] for row in cluster.odeon("deliveries", "--stuck")] == [True] * 4)
    first, second, *_ = sorted(row["id"] for row in cluster.odeon("deliveries"))
    assert f"odeon deliveries retry {sender} {first}" in problem["remedy"]
    assert "was rejected" in cluster.run("inspect", sender).stdout
    assert "were rejected" in cluster.run("delete", sender).stderr
    assert "already rejected" in cluster.run("deliveries", "return", sender, first).stderr

    cluster.odeon("deliveries", "discard", sender, first)
    assert "there is no unfinished delivery" in cluster.run("deliveries", "retry", sender, first).stderr
    ask(cluster, receiver, "Open")
    cluster.odeon("deliveries", "retry", sender, second)
    until(lambda: ask(cluster, receiver, "Balance") == 1)
    cluster.odeon("deliveries", "retry", sender, "--all")
    until(lambda: not problems(cluster, sender) and not cluster.odeon("deliveries"))
    assert ask(cluster, receiver, "Balance") == 3
    for command in ("retry", "discard"):
        assert "has no rejected deliveries" in cluster.run("deliveries", command, sender, "--all").stderr


@pytest.mark.parametrize("options", [[], ["--dismiss"]])
def test_a_cancelled_deletion_is_a_problem_until_an_operator_decides(cluster, options):
    actor = f"test.careful_account/{len(options)}"
    ask(cluster, actor, "Pay", to="closed", closes=True)
    problem = until(lambda: problems(cluster, actor).get("cancelled_deletion"))
    assert "one of its deliveries was returned" in problem["cause"]
    assert ask(cluster, actor, "Balance") == 1
    assert "its deletion was cancelled" in cluster.run("inspect", actor).stdout
    cluster.odeon("delete", actor, *options)
    until(lambda: not problems(cluster, actor))
    assert ask(cluster, actor, "Balance") == len(options)


async def test_an_actor_with_a_rejected_delivery_is_not_deleted(system):
    account = system.named(Account, "ann")
    await account.ask(Pay("bob", closes=True))
    await system.advance("10m")
    with pytest.raises(odeon.Handler, match="deliveries that were rejected"):
        await system.delete(account)


def test_a_failed_task_gives_up_its_key_and_stays_visible_and_skipped_runs_are_counted(cluster, tmp_path):
    actor, log = "test.exporter/daily", tmp_path / "log"

    def tasks():
        return {row["status"]: row for row in cluster.odeon("tasks") if row["name"] == actor}

    ask(cluster, actor, "Run", how="fails", log=str(log))
    until(lambda: "failed" in tasks())
    assert [ask(cluster, actor, "Run", how="cleans 0", log=str(log)) for _ in range(3)] == [True, False, False]
    assert (tasks()["active"]["key"], tasks()["active"]["skipped_runs"]) == ("export", 2)
    until(lambda: b"odeon_task_runs_skipped_total 2" in urlopen(f"{cluster.hosts[0]['http']}/metrics").read())
    assert "the disk is full" in until(lambda: problems(cluster, actor).get("stuck_task"))["cause"]
    cluster.odeon("tasks", "cancel", actor, tasks()["failed"]["key"])
    assert list(tasks()) == ["active"]
    ask(cluster, actor, "Cancel")
    assert lines(log)[:2] == ["fails", "cleans 0"]


def test_failed_tasks_refuse_a_deletion_until_their_key_is_cancelled(cluster, tmp_path):
    actor = "test.exporter/weekly"

    def statuses():
        return [row["status"] for row in cluster.odeon("tasks") if row["name"] == actor]

    for count in (1, 2):
        ask(cluster, actor, "Run", how="fails", log=str(tmp_path / "log"))
        until(lambda count=count: statuses() == ["failed"] * count)
    assert "tasks that have failed" in cluster.run("delete", actor).stderr
    cluster.odeon("tasks", "cancel", actor, "export")
    until(lambda: not statuses())
    cluster.odeon("delete", actor)


def test_a_task_that_kills_its_worker_fails_and_its_neighbour_does_not(cluster, tmp_path):
    log = tmp_path / "log"
    ask(cluster, "test.exporter/neighbour", "Run", how="slow", log=str(log))
    cluster.run("ask", "test.exporter/killer", "Run", json.dumps({"how": "exits", "log": str(log)}))

    def left():
        return [(row["name"], row["status"]) for row in cluster.odeon("tasks") if "daily" not in row["name"]]

    until(lambda: left() == [("test.exporter/killer", "failed")], 90)
    assert "the worker has crashed during 4 attempts" in cluster.run("tasks").stdout
    assert lines(log).count("exits") <= 4 and "finished" in lines(log)


async def until_logged(log, line):
    async with asyncio.timeout(30):
        while line not in lines(log):
            await asyncio.sleep(0.01)


async def test_a_cancelled_attempt_finishes_a_slow_cleanup(tmp_path):
    log = tmp_path / "log"
    async with odeon.local(Exporter, states=tmp_path / "states") as system:
        await system.named(Exporter, 1).ask(Run("cleans 2.5", str(log)))
        await until_logged(log, "cleans 2.5")
        await system.named(Exporter, 1).ask(Cancel())
        await until_logged(log, "cleaned up")


def test_a_worker_that_stops_waits_for_cleanups_and_logs_the_one_that_it_cuts(tmp_path):
    log = tmp_path / "log"
    with dev_cluster() as cluster:
        cluster.odeon("run", sys.executable, "--", unresolved.__file__)
        until(lambda: cluster.run("ask", "test.account/probe", "Balance").returncode == 0)
        for seconds in (1.5, 600):
            ask(cluster, f"test.exporter/{seconds}", "Run", how=f"cleans {seconds}", log=str(log))
        until(lambda: len(lines(log)) == 2)
        [worker] = cluster.odeon("workers")
        cluster.odeon("workers", "stop", worker["id"])
        until(lambda: "was cut short" in cluster.log())
        [cut] = [line for line in cluster.log().splitlines() if "was cut short" in line]
        assert "test.exporter/600" in cut and "Exporter.export" in cut
        assert lines(log).count("cleaned up") == 1

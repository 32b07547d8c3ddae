"""Thespian actors as the command line shows and stops them."""

import logging
import os
import signal

import pytest
from thespian.actors import Actor, ActorExitRequest, ActorSystemFailure, PoisonMessage

from hosts import until
from thespian_actors import WAIT, Call, Puppet, block_until, call, is_running, pid
from thespian_systems import admin_of


def complain(_):
    logging.getLogger("app").warning("a <b>warning</b> \udc80\nin two lines")
    raise ValueError("no good")


@pytest.mark.parametrize("scope", ["system", "convention"])
def test_operators_see_the_class_process_mailbox_rates_and_log_of_an_actor(
    start, cluster, tmp_path, monkeypatch, scope
):
    monkeypatch.setenv("ODEON_THESPIAN_NAMES", scope)
    system = start("h2", processes="")
    process = call(system, actor := system.createActor(Puppet, globalName="clerk"), pid)
    assert isinstance(system.ask(actor, Call(complain), WAIT), PoisonMessage)
    for message in (Call(block_until, tmp_path / "go"), *range(200)):
        system.tell(actor, message)
    [row] = until(lambda: [row for row in cluster.odeon("actors") if row["mailbox"] == 200])
    assert (row["type"], row["host"], row["pid"], row["handled"]) == ("thespian_actors.Puppet", "h2", process, 3)
    assert (row["name"] or row["local_name"]).endswith("clerk")
    assert cluster.odeon("actors", "--limit", "5") == [row]
    target = row["name"] or row["address"]
    detail = cluster.odeon("inspect", target)
    assert (detail["running"]["message"], detail["last_failures"][0]["error"]) == ("Call", "ValueError: no good")
    assert all(str(process) in cluster.run(*command).stdout for command in (["actors"], ["inspect", target]))
    log = cluster.run("logs", "--actor", target).stdout
    assert log.count("app: a <b>warning</b>") == 2 and "in two lines" in log and "ValueError" in log
    (tmp_path / "go").touch()
    until(lambda: cluster.odeon("inspect", target)["handled"] == 204)
    top = cluster.odeon("top")
    assert any(one["type"] == row["type"] and one["message"] == "int" and one["rate"] > 0 for one in top["handlers"])
    assert target in [one["actor"] for one in top["busiest"]]
    system.tell(actor, ActorExitRequest())
    until(lambda: not cluster.odeon("actors"))


@pytest.mark.parametrize("scope", ["system", "convention"])
def test_an_actor_that_an_operator_stops_gets_an_exit_request(start, cluster, tmp_path, monkeypatch, scope):
    monkeypatch.setenv("ODEON_THESPIAN_NAMES", scope)
    system = start(processes="")
    process = call(system, actor := system.createActor(Puppet, globalName="clerk"), pid)
    child = call(system, call(system, actor, Actor.createActor, Puppet), pid)
    call(system, actor, setattr, "farewell", tmp_path / "exited")
    [row] = until(lambda: [row for row in cluster.odeon("actors") if row["pid"] == process])
    cluster.odeon("stop", row["address"])
    until(lambda: not is_running(process) and not is_running(child))
    assert (tmp_path / "exited").exists()


def test_a_stuck_actor_is_a_problem_with_advice_that_works(start, cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("odeon.thespian._monitor.STUCK_AFTER", 0.5)
    system = start(processes="")
    process = call(system, actor := system.createActor(Puppet), pid)
    system.tell(actor, Call(block_until, tmp_path / "never"))
    until(lambda: f"kill -9 {process}" in cluster.run("status").stdout)
    [worker] = cluster.odeon("workers")
    assert "SIGTERM" in cluster.run("workers", "restart", worker["id"]).stderr
    os.kill(process, signal.SIGKILL)
    until(lambda: "stuck" not in cluster.run("status").stdout)
    os.kill(worker["pid"], signal.SIGTERM)
    until(lambda: not cluster.odeon("workers"))


def hang(actor, began):
    began.touch()
    block_until(actor, began.with_name("go"))


@pytest.mark.parametrize("is_stopping", [False, True])
def test_a_kill_ends_a_stuck_actor_with_a_name_of_the_convention(start, cluster, tmp_path, monkeypatch, is_stopping):
    monkeypatch.setenv("ODEON_THESPIAN_NAMES", "convention")
    system = start("h2", processes="")
    process = call(system, actor := system.createActor(Puppet, globalName="clerk"), pid)
    [row] = until(lambda: cluster.odeon("actors"))
    system.tell(actor, Call(hang, tmp_path / "began"))
    until((tmp_path / "began").exists)
    if is_stopping:
        until(lambda: "Add --kill" in cluster.run("stop", row["name"]).stderr)
    cluster.odeon("stop", "--kill", row["name"])
    until(lambda: not is_running(process), 20)
    assert call(system, system.createActor(Puppet, globalName="clerk"), pid) != process


def test_a_kill_fails_with_advice_if_another_actor_has_just_become_stuck(start, cluster, tmp_path):
    system = start(processes="")
    process = call(system, actor := system.createActor(Puppet), pid)
    [row] = until(lambda: [row for row in cluster.odeon("actors") if row["handled"]])
    system.tell(actor, Call(hang, tmp_path / "began"))
    until((tmp_path / "began").exists)
    kill = cluster.run("stop", "--kill", row["address"])
    assert kill.returncode == 5 and f"kill -9 {process}" in kill.stderr
    assert f"kill -9 {process}" in cluster.run("stop", row["address"]).stderr
    (tmp_path / "go").touch()
    until(lambda: not is_running(process))


def test_an_ask_raises_while_the_actors_of_a_stopping_system_finish_their_work(start, cluster, tmp_path):
    system = start()
    busy, idle = system.createActor(Puppet), system.createActor(Puppet)
    system.tell(busy, Call(hang, tmp_path / "began"))
    until((tmp_path / "began").exists)
    os.kill(admin_of(call(system, idle, pid)), signal.SIGTERM)
    with pytest.raises(ActorSystemFailure):
        until(lambda: system.tell(idle, "refused soon"))
    with pytest.raises(ActorSystemFailure):
        system.ask(idle, Call(pid), WAIT)
    (tmp_path / "go").touch()

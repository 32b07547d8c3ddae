"""The behavior of Thespian actors that Thespian's own suite does not check, on three real hosts."""

import atexit
import contextlib
import decimal
import io
import itertools
import json
import os
import pickle
import signal
import sys
import threading
import time
import urllib.error
import urllib.request
import zipfile

import pytest
from thespian import actors
from thespian.actors import Actor, ActorExitRequest, ChildActorExited

import odeon
from hosts import dev_cluster, until
from odeon.thespian import _admin, _base, _mailbox, _pool, _settings, _worker
from odeon.thespian._protocol import Pickled
from thespian_actors import (
    WAIT,
    Call,
    Echo,
    Puppet,
    block_until,
    call,
    is_running,
    pid,
    received,
    send_numbers,
    variable,
)
from thespian_systems import create_when_possible, exited_children, status


@pytest.mark.parametrize("processes", ["2", "each", ""])
def test_a_parent_is_notified_once_of_each_child_of_a_killed_worker(start, processes):
    system = start(processes=processes)
    parent = system.createActor(Puppet)
    children = [call(system, parent, Actor.createActor, Puppet, None, name) for name in ("named", None, None, None)]
    victim = call(system, children[0], pid)
    lost = sorted(str(child) for child in children if call(system, child, pid) == victim)
    assert len(lost) == (2 if processes == "2" else 1)
    os.kill(victim, signal.SIGKILL)
    until(lambda: exited_children(system, parent) == lost)
    successor = call(system, parent, Actor.createActor, Puppet, None, "named")
    assert call(system, successor, pid) != victim
    assert all(call(system, child, pid) for child in children if str(child) not in lost)
    assert exited_children(system, parent) == lost


def test_a_terminated_worker_lets_its_actors_exit(start, tmp_path):
    system = start()
    actor = system.createActor(Puppet)
    call(system, actor, setattr, "farewell", tmp_path / "exited")
    os.kill(worker := call(system, actor, pid), signal.SIGTERM)
    until(lambda: not is_running(worker))
    assert (tmp_path / "exited").exists()
    assert system.ask(actor, "anyone?") is None


def own_the_process(_, folder):
    signal.signal(signal.SIGALRM, signal.SIG_IGN)  # It fails outside the main thread.
    before = os.getcwd()
    os.chdir(folder)
    return before


@pytest.mark.parametrize("processes", ["", "each"])
def test_each_actor_can_have_its_own_process_and_main_thread(start, tmp_path, processes):
    system = start(processes=processes)
    created = [system.createActor(Puppet) for _ in range(5)]
    assert {call(system, actor, own_the_process, tmp_path) for actor in created} == {os.getcwd()}
    assert len({call(system, actor, pid) for actor in created}) == 5
    process = call(system, created[0], pid)
    system.tell(created[0], ActorExitRequest())
    until(lambda: not is_running(process))


def test_by_default_no_actor_shares_a_process_and_the_limit_is_an_error(start, monkeypatch):
    monkeypatch.setattr(_settings, "OWN_PROCESSES", 2)
    monkeypatch.setattr(_pool, "WORKERS_MAX", 8)
    system = start(processes="")
    created = [system.createActor(Puppet) for _ in range(8)]
    processes = [call(system, actor, pid) for actor in created]
    assert len(set(processes)) == 8
    with pytest.raises(actors.ActorSystemFailure, match=r"new .*Puppet.*limit of 8.*ODEON_THESPIAN_PROCESSES=cores"):
        system.createActor(Puppet)
    system.tell(created[0], ActorExitRequest())
    until(lambda: not is_running(processes[0]))
    assert call(system, until(lambda: create_if_there_is_room(system)), pid) not in processes


def create_if_there_is_room(system):
    with contextlib.suppress(actors.ActorSystemFailure):
        return system.createActor(Puppet)
    return None


def test_an_actor_is_refused_before_its_process_would_exhaust_the_machine(start, monkeypatch):
    monkeypatch.setattr(_pool, "shortage", lambda _: "the machine's memory is used up")
    with pytest.raises(actors.ActorSystemFailure, match=r"memory is used up.*ODEON_THESPIAN_PROCESSES=cores"):
        start(processes="").createActor(Puppet)
    system = start(processes="cores")
    assert call(system, system.createActor(Puppet), pid)


def test_with_auto_actors_beyond_the_limit_share_processes_until_there_is_room(start, monkeypatch):
    monkeypatch.setattr(_settings, "OWN_PROCESSES", 3)
    system, cores = start(processes="auto"), len(os.sched_getaffinity(0))
    created = [system.createActor(Puppet) for _ in range(3 + 2 * cores)]
    processes = [call(system, actor, pid) for actor in created]
    assert [processes.count(process) for process in processes] == [1] * 3 + [2] * 2 * cores
    system.tell(created[0], ActorExitRequest())
    until(lambda: not is_running(processes[0]))
    assert call(system, system.createActor(Puppet), pid) not in processes


@pytest.mark.parametrize("processes", ["", "auto"])
def test_only_with_auto_an_actor_shares_a_process_if_no_new_one_can_start(start, monkeypatch, processes):
    run = _worker.run
    monkeypatch.setattr(_worker, "run", lambda *given: run(*given) if given[3] == 1 else os._exit(1))
    system = start(processes=processes)
    only = call(system, system.createActor(Puppet), pid)
    refused = pytest.raises(actors.ActorSystemFailure, match=r"code 1.*ODEON_THESPIAN_PROCESSES=cores")
    with contextlib.nullcontext() if processes else refused:
        assert call(system, system.createActor(Puppet), pid) == only


@pytest.mark.long
def test_thousands_of_actors_run_in_shared_processes(start, tmp_path):
    system = start(processes="auto")
    created = [system.createActor(Puppet) for _ in range(2000)]
    for number, actor in enumerate(created):
        call(system, actor, setattr, "farewell", tmp_path / str(number))
    system.shutdown()
    assert len(list(tmp_path.iterdir())) == len(created)


class SlowToExit(Puppet):
    def receiveMessage(self, message, sender):
        time.sleep(0.1 * isinstance(message, ActorExitRequest))
        super().receiveMessage(message, sender)


def test_a_programs_next_request_follows_the_exit_that_it_has_asked_for(start, monkeypatch):
    monkeypatch.setattr(_base, "EFFECT_WAIT", WAIT, raising=False)
    system = start(processes="")
    parent = system.createActor(Puppet)
    system.tell(child := call(system, parent, Actor.createActor, SlowToExit), ActorExitRequest())
    assert exited_children(system, parent) == [str(child)]
    system.tell(named := system.createActor(SlowToExit, globalName="named"), ActorExitRequest())
    assert system.createActor(SlowToExit, globalName="named") != named


@pytest.mark.parametrize("role", ["near", "far"])
def test_a_sender_that_waits_for_an_actor_continues_when_its_process_is_killed(start, tmp_path, monkeypatch, role):
    system, _ = start(processes="each", role="near"), start("h2", role="far")
    victim = call(system, actor := create_when_possible(system, Puppet, {"role": role}), pid)
    system.tell(actor, Call(block_until, tmp_path / "never"))
    with monkeypatch.context() as patch, pytest.raises(actors.ActorSystemRequestTimeout):
        patch.setattr(_base, "TELL_TIMEOUT", 0.5)
        for number in range(10_000):
            system.tell(actor, number)
    os.kill(victim, signal.SIGKILL)
    monkeypatch.setattr(_base, "TELL_TIMEOUT", WAIT)
    assert [system.ask(actor, number) for number in range(100)] == [None] * 100


def send_and_exit(actor, receiver, count):
    send_numbers(actor, receiver, count)
    sys.exit()


@pytest.mark.parametrize("processes", ["1", "each"])
def test_the_last_messages_of_a_child_come_before_its_exit(start, processes):
    system = start(processes=processes)
    parent = system.createActor(Puppet)
    child = call(system, parent, Actor.createActor, Puppet)
    system.tell(child, Call(send_and_exit, parent, 6000))
    until(lambda: exited_children(system, parent))
    assert call(system, parent, received) == [*range(6000), ChildActorExited(child)]


def test_a_sender_waits_for_a_slow_actor_and_loses_nothing(start, tmp_path, monkeypatch):
    system = start()
    actor = system.createActor(Puppet)
    system.tell(actor, Call(block_until, tmp_path / "go"))
    with monkeypatch.context() as patch, pytest.raises(actors.ActorSystemRequestTimeout):
        patch.setattr(_base, "TELL_TIMEOUT", 1)
        for accepted in range(10_000):
            system.tell(actor, accepted)
    (tmp_path / "go").touch()
    assert system.listen(WAIT) == [None]
    assert call(system, actor, received) == list(range(accepted))


@pytest.mark.parametrize("processes", ["1", "each"])
@pytest.mark.parametrize("to_itself", [False, True])
def test_a_burst_that_fills_the_senders_own_mailbox_does_not_deadlock(start, processes, to_itself):
    system = start(processes=processes)
    sender = system.createActor(Puppet)
    call(system, sender, send_numbers, sender if to_itself else system.createActor(Echo), 12_000)
    until(lambda: call(system, sender, received) == list(range(12_000)))


@pytest.mark.parametrize("is_queued", [True, False])
def test_every_message_behind_an_exit_request_is_a_dead_letter(start, tmp_path, is_queued):
    system = start()
    handler, actor = system.createActor(Puppet), system.createActor(Puppet)
    call(system, handler, Actor.handleDeadLetters)
    count = 200 if is_queued else 6000
    with system.private() as sender:
        for message in (*[Call(block_until, tmp_path / "go")] * is_queued, ActorExitRequest(), *range(count)):
            sender.tell(actor, message)
        (tmp_path / "go").touch()
        until(lambda: len(call(system, handler, received)) >= count)
    dead = call(system, handler, received)
    assert sorted(letter.deadMessage for letter in dead) == list(range(count))
    assert all(letter.deadAddress == actor for letter in dead)


@pytest.mark.parametrize("has_child", [True, False])
def test_the_dead_letters_that_an_exiting_handler_has_queued_go_to_its_successor(start, tmp_path, has_child):
    system = start()
    old, new, dead = (system.createActor(Puppet) for _ in range(3))
    system.tell(dead, ActorExitRequest())
    call(system, old, Actor.handleDeadLetters)
    until(lambda: status(system).deadLetterHandler == old)
    if has_child:
        call(system, old, Actor.createActor, Puppet)
    system.tell(old, Call(block_until, tmp_path / "go"))
    system.tell(old, ActorExitRequest())
    assert [system.ask(dead, number) for number in range(3)] == [None] * 3
    call(system, new, Actor.handleDeadLetters)
    until(lambda: status(system).deadLetterHandler == new)
    (tmp_path / "go").touch()
    assert system.listen(WAIT) == [None]
    until(lambda: sorted(letter.deadMessage for letter in call(system, new, received)) == [0, 1, 2])


class Unconstructible(Actor):
    def __init__(self):
        time.sleep(0.2)  # The first ask is queued meanwhile, and the second one is returned.
        raise ValueError


class Unreadable:
    def __reduce__(self):
        return int, ("not a number",)


@pytest.mark.parametrize("timeout", [None, 3600])
def test_an_ask_that_no_actor_will_handle_does_not_wait(start, timeout):
    system = start()
    dead, echo = system.createActor(Unconstructible), system.createActor(Echo)
    assert [system.ask(dead, number, timeout) for number in range(2)] == [None, None]
    with pytest.raises(actors.ActorSystemFailure, match="cannot unpickle"):
        system.ask(echo, Unreadable(), timeout)
    assert system.ask(echo, "next", timeout) == "next"


def leave_work_behind(_, folder):
    threading.Timer(0.5, (folder / "thread").touch).start()
    atexit.register((folder / "handler").touch)


@pytest.mark.parametrize("processes", ["1", "each"])
def test_shutdown_waits_for_the_threads_and_exit_handlers_of_actors(start, tmp_path, processes):
    system = start(processes=processes)
    call(system, system.createActor(Puppet), leave_work_behind, tmp_path)
    system.shutdown()
    assert {path.name for path in tmp_path.iterdir()} == {"thread", "handler"}


def test_after_a_shutdown_a_tell_raises_and_an_ask_gets_no_reply(start):
    system = start()
    actor = system.createActor(Echo)
    with system.private() as other:
        system.shutdown()
        assert other.ask(actor, "anyone?") is None
        with pytest.raises(actors.ActorSystemFailure, match="has shut down"):
            other.tell(actor, "lost")


def raise_precision(_):
    decimal.getcontext().prec += 1
    return decimal.getcontext().prec


def test_each_actor_has_a_copy_of_the_programs_context(start):
    with decimal.localcontext(prec=5):
        system = start(processes="1")
    assert [call(system, system.createActor(Puppet), raise_precision) for _ in range(2)] == [6, 6]


def create_local_class(actor):
    class Local(Echo):
        pass

    return actor.createActor(Local)


def test_an_actor_can_create_a_class_that_cannot_be_imported(start):
    system = start()
    assert system.ask(call(system, system.createActor(Puppet), create_local_class), "hello", WAIT) == "hello"
    with pytest.raises(actors.InvalidActorSpecification, match="top level of a module"):
        create_local_class(system)


class Sleeper(Actor):
    def receiveMessage(self, message, sender):
        if message == "sleep":
            threading.Timer(0.05, self.wakeupAfter, (0, sender)).start()
        elif isinstance(message, actors.WakeupMessage):
            self.send(message.payload, "awake")


def test_another_thread_can_wake_an_idle_actor(start):
    system = start()
    assert system.ask(system.createActor(Sleeper), "sleep", WAIT) == "awake"


def test_actors_are_placed_by_capability_across_three_hosts(start):
    systems = [start("h1", role="web"), start("h2", role="gpu"), start("h3", role="disk")]
    for system, (role, host) in itertools.product(systems, {"web": "h1", "gpu": "h2", "disk": "h3"}.items()):
        assert call(system, create_when_possible(system, Puppet, {"role": role}), variable, "HOST") == host
    web, _, disk = systems
    parent = web.createActor(Puppet, {"role": "gpu"})
    child = call(web, parent, Actor.createActor, Puppet, {"role": "disk"})
    assert call(web, child, variable, "HOST") == "h3"
    disk.updateCapability("role", None)
    until(lambda: exited_children(web, parent) == [str(child)])
    with pytest.raises(actors.NoCompatibleSystemForActor):
        web.createActor(Puppet, {"role": "disk"})


@pytest.mark.parametrize("scope", ["system", "convention"])
def test_a_global_name_is_unique_in_its_scope(start, monkeypatch, scope):
    monkeypatch.setenv("ODEON_THESPIAN_NAMES", scope)
    systems = [start("h1"), start("h2"), start("h3")]
    holders = {str(system.createActor(Puppet, globalName="one")) for system in systems * 2}
    assert len(holders) == (3 if scope == "system" else 1)


class Authority(Puppet):
    def receiveMessage(self, message, sender):
        if isinstance(message, actors.ValidateSource):
            self.send(sender, actors.ValidatedSource(message.sourceHash, message.sourceData))
        super().receiveMessage(message, sender)


def test_a_loaded_source_runs_on_another_host(start, monkeypatch):
    monkeypatch.setattr(_base.Endpoint, "_validation_wait", WAIT)
    system, _ = start("h1"), start("h2", role="gpu")
    call(system, system.createActor(Authority), Actor.registerSourceAuthority)
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        archive.writestr("zipped.py", "from thespian_actors import Puppet\nclass Zipped(Puppet): pass")
    digest = system.loadActorSource(io.BytesIO(file.getvalue()))
    assert [loaded for loaded, _ in status(system).loadedSources] == [digest]
    actor = create_when_possible(system, "zipped.Zipped", {"role": "gpu"}, sourceHash=digest)
    assert call(system, actor, variable, "HOST") == "h2"


@pytest.mark.long
def test_a_lost_host_ends_its_system_and_notifies_parents_and_the_leader(start):
    with dev_cluster(hosts=3) as own:
        until(lambda: own.run("doctor").returncode == 0)
        system, lost = start("h1", cluster=own), start("h3", cluster=own, role="gpu")
        parent = system.createActor(Puppet)
        call(system, parent, Actor.notifyOnSystemRegistrationChanges)
        until(lambda: call(system, parent, received))
        child = call(system, parent, Actor.createActor, Puppet, {"role": "gpu"})
        worker = call(system, child, pid)
        own.odeon("dev", "--kill", "h3")
        until(lambda: not is_running(worker))
        with pytest.raises(actors.ActorSystemFailure, match="agent"):
            lost.createActor(Puppet)
        until(lambda: exited_children(system, parent) == [str(child)], 60)
        updates = until(lambda: call(system, parent, received, actors.ActorSystemConventionUpdate)[1:])
        assert [update.remoteAdded for update in updates] == [False]


def test_pickles_are_refused_from_http_the_command_line_and_a_client_token(start, cluster):
    system = start()
    actor = system.createActor(Puppet)
    text = actor.addressDetails
    address, letter = text.partition(":")[2][:-1], Pickled(text, text, pickle.dumps("from outside"))
    body = odeon.to_json(letter)
    assert "is internal" in cluster.run("ask", address, "odeon.Pickled", body).stderr
    url = f"{cluster.hosts[0]['http']}/v1/ask/{address}/odeon.Pickled"
    with pytest.raises(urllib.error.HTTPError) as refusal:
        urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "application/json"}))
    assert "is internal" in json.load(refusal.value)["error"]["message"]
    token = cluster.odeon("token", "create", "--role", "client")["token"]
    for host in cluster.odeon("hosts")[:2]:
        remote = odeon.connect_remote(host["address"], token)
        with pytest.raises(odeon.Unsupported, match="pickle can run code"):
            remote.reference(address).blocking.ask(letter)
        with pytest.raises(odeon.Unsupported, match="durable"):
            remote.reference(address).blocking.ask(letter, idempotency_key="inside another message")
        odeon.block(remote.stop())
    assert call(system, actor, received) == []
    # The same message is accepted from the agent's socket.
    cluster.system.reference(address).blocking.ask(letter)
    assert call(system, actor, received) == ["from outside"]


@pytest.mark.parametrize("name", [None, "named"])
def test_an_actor_whose_import_outlasts_the_request_exits_unless_it_has_a_name(start, tmp_path, monkeypatch, name):
    module = """
from thespian_actors import Path, Puppet, block_until, time
folder = Path(__file__).parent
block_until(None, folder / "go")
time.sleep(0.6)  # The admin has begun to wait later than the program.

class Late(Puppet):
    def __init__(self):
        self.received, self.farewell = [], folder / "exited"
"""
    (tmp_path / "late.py").write_text(module)
    monkeypatch.syspath_prepend(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(_admin, "REQUEST_TIMEOUT", 0)
        patch.setattr(_mailbox, "REQUEST_TIMEOUT", 0.5)
        system = start()
        with pytest.raises(actors.ActorSystemRequestTimeout):
            system.createActor("late.Late", globalName=name)
    (tmp_path / "go").touch()
    if name:
        holder = until(lambda: status(system).globalActors.get(name))
        assert system.createActor("late.Late", globalName=name) == holder
        assert call(system, holder, received) == []
        system.shutdown()
    until((tmp_path / "exited").exists)

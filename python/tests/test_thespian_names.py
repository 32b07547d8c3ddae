"""Names that are unique in a whole convention, through moves, stops and failures of real hosts."""

import asyncio
import contextlib
import itertools
import json
import os
import re
import signal
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import PIPE

import pytest
from thespian.actors import (
    Actor,
    ActorExitRequest,
    ActorSystemFailure,
    ActorSystemRequestTimeout,
    DeadEnvelope,
    NoCompatibleSystemForActor,
    WakeupMessage,
)
from thespian.troupe import troupe

from hosts import BIN, dev_cluster, free_port, is_listening, running, until
from odeon.thespian._addresses import target_of
from odeon.thespian._admin import Admin
from odeon.thespian._protocol import FindName
from thespian_actors import WAIT, Call, Puppet, block_until, call, is_running, pid, received, variable
from thespian_systems import PORTS, admin_of, create_when_possible, exited_children

HOSTS = ["h1", "h2", "h3"]


@pytest.fixture(autouse=True)
def shared_names(monkeypatch):
    monkeypatch.setenv("ODEON_THESPIAN_NAMES", "convention")


@pytest.fixture
def own():
    """A cluster that the test may damage."""
    with dev_cluster(hosts=3) as cluster:
        until(lambda: cluster.run("doctor").returncode == 0)
        yield cluster


def agent_of(cluster, host):
    return cluster.hosts[HOSTS.index(host)]["pid"]


def stop_agent(cluster, host):
    os.kill(agent_of(cluster, host), signal.SIGTERM)
    until(lambda: not is_running(agent_of(cluster, host)))


def numbers_in(journal):
    return list(map(int, journal.read_text().split())) if journal.exists() else []


def named_on(system, host, cls=Puppet, requirements=None):
    """Creates names until one is placed on the host."""
    names = (f"{host}-{number}" for number in itertools.count())

    def attempt():
        actor = create_when_possible(system, cls, requirements, name := next(names))
        return call(system, actor, variable, "HOST") == host and (name, actor)

    return until(attempt)


def test_creators_that_race_get_one_holder_and_the_holders_are_spread(start, cluster):
    systems = [start(host) for host in HOSTS]
    names = ["plain", "a/b:c)", "x" * 600, "new\nline", 1, "1", (1, 2)]

    def create_all(system):
        return [call(system, system.createActor(Puppet, globalName=name), identity) for name in names]

    with ThreadPoolExecutor() as threads:
        first, *others = threads.map(create_all, systems)
    assert others == [first, first] and [name for name, *_ in first] == names
    for host in HOSTS:
        named_on(systems[0], host)
    for system in systems:
        system.shutdown()
    until(lambda: not cluster.odeon("names"))


def identity(actor):
    return actor.globalName, str(actor.myAddress), os.getpid(), id(actor)


def test_two_conventions_of_one_cluster_have_their_own_names(start, machine, cluster):
    system = start()
    system.createActor(Puppet, globalName="one")
    program = """
        system = ActorSystem("multiprocTCPBase")
        print(system.ask(system.createActor(Counter, globalName="one"), "", 30))
        system.shutdown()
    """
    assert machine.run(machine.write(program), ODEON_AGENT=cluster.socket, ODEON_THESPIAN_NAMES="convention") == "1\n"


def test_a_name_keeps_its_holder_when_the_first_of_two_leaders_returns(start):
    ports = [next(PORTS), next(PORTS)]
    leaders = [f"127.0.0.1:{port}" for port in ports]
    first, second = (start(host, leaders=leaders, port=port) for host, port in zip(HOSTS, ports, strict=False))
    first.shutdown()
    holder = call(second, second.createActor(Puppet, globalName="one"), identity)
    for system in (start("h1", leaders=leaders, port=ports[0]), second):
        assert call(system, system.createActor(Puppet, globalName="one"), identity) == holder


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_name_is_free_after_its_actor_has_exited(start, is_killed):
    system = start(processes="")
    creator = system.createActor(Puppet)
    process = call(system, actor := call(system, creator, Actor.createActor, Puppet, None, "one"), pid)
    os.kill(process, signal.SIGKILL) if is_killed else system.tell(actor, ActorExitRequest())
    until(lambda: exited_children(system, creator) == [str(actor)])
    assert system.ask(actor, Call(pid)) is None
    assert call(system, system.createActor(Puppet, globalName="one"), pid) != process


def test_a_name_is_placed_and_moved_only_where_its_actor_fits(start):
    system, first = start("h1", role="web"), start("h1", role="gpu")
    actors = [create_when_possible(system, Puppet, {"role": "gpu"}, name) for name in "abc"]
    with pytest.raises(NoCompatibleSystemForActor):
        system.createActor(Puppet, {"role": "disk"}, "unfit")
    start("h2", role="web"), start("h3", role="gpu")
    named_on(first, "h3", requirements={"role": "gpu"})
    first.shutdown()
    assert [call(system, actor, variable, "HOST") for actor in actors] == ["h3"] * 3


@pytest.mark.parametrize("are_admins_slow", [False, True])
def test_a_name_is_found_while_the_mailbox_of_its_actor_is_full(start, tmp_path, monkeypatch, are_admins_slow):
    on_request = Admin._on_request

    async def slowly(admin, request):
        await asyncio.sleep(0.5 * isinstance(request, FindName))
        return await on_request(admin, request)

    if are_admins_slow:
        monkeypatch.setattr(Admin, "_on_request", slowly)
    systems = [start("h1"), start("h2")]
    name, actor = named_on(system := systems[0], "h2")
    system.tell(actor, Call(block_until, tmp_path / "go"))
    with monkeypatch.context() as patch, pytest.raises(ActorSystemRequestTimeout):
        patch.setattr("odeon.thespian._base.TELL_TIMEOUT", 1)
        for accepted in range(30_000):
            system.tell(actor, accepted)
    assert [one.createActor(Puppet, globalName=name) for one in systems] == [actor] * 2
    (tmp_path / "go").touch()
    assert system.listen(WAIT) == [None] and call(system, actor, received) == list(range(accepted))


class Journal(Puppet):
    """Saves its numbers only when it exits."""

    def receiveMessage(self, message, sender):
        super().receiveMessage(message, sender)
        if isinstance(message, ActorExitRequest):
            with open(os.environ["JOURNAL"], "a") as file:
                file.writelines(f"{number}\n" for number in received(self, int))


@pytest.mark.parametrize("how", ["shutdown", "move"])
def test_messages_follow_a_moving_name_in_order(start, cluster, tmp_path, monkeypatch, how):
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    system, leaving = start("h1"), start("h2")
    _, actor = named_on(system, "h2", Journal)
    name = target_of(actor.addressDetails)
    sent = 0
    with ThreadPoolExecutor() as threads:
        moved = threads.submit(leaving.shutdown if how == "shutdown" else lambda: cluster.odeon("move", name, "h1"))
        while not moved.done():
            system.tell(actor, sent)
            sent += 1
        moved.result()
    assert call(system, actor, variable, "HOST") == "h1"
    system.shutdown()
    assert numbers_in(journal) == list(range(sent))


class SlowJournal(Journal):
    def receiveMessage(self, message, sender):
        time.sleep(0.05 * (os.environ["HOST"] == "h2"))
        super().receiveMessage(message, sender)


@pytest.mark.parametrize("how", ["shutdown", "move", pytest.param("agent", marks=pytest.mark.long)])
def test_an_actor_with_a_long_queue_saves_and_its_successor_gets_the_rest_in_order(
    request, start, tmp_path, monkeypatch, how
):
    cluster = request.getfixturevalue("own" if how == "agent" else "cluster")
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    for module in ("_holder", "_holders"):
        monkeypatch.setattr(f"odeon.thespian.{module}.HURRY_AFTER", 0.3)
    system, leaving = (start(host, cluster=cluster) for host in HOSTS[:2])
    _, actor = named_on(system, "h2", SlowJournal)
    for number in range(count := 3000):
        system.tell(actor, number)
    stops = {
        "move": lambda: cluster.odeon("move", target_of(actor.addressDetails), "h1"),
        "agent": lambda: stop_agent(cluster, "h2"),
        "shutdown": leaving.shutdown,
    }
    with ThreadPoolExecutor() as threads:
        stopped = threads.submit(stops[how])
        while not stopped.done():
            system.tell(actor, count)
            count += 1
            time.sleep(0.002)
        stopped.result()
    rest = call(system, actor, received, int)
    assert 0 < len(saved := numbers_in(journal)) < 3000 and saved + rest == list(range(count))


def await_loss(cluster, text):
    until(lambda: any(text in one["cause"] for one in cluster.odeon("status")["problems"]))


def test_an_actor_that_an_operator_stops_handles_its_whole_queue(start, cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    for limit in ("HURRY_AFTER", "MOVE_TIMEOUT"):
        monkeypatch.setattr(f"odeon.thespian._holder.{limit}", 0.3, raising=False)
    system = start("h2")
    actor = system.createActor(SlowJournal, globalName="one")
    for number in range(count := 80):
        system.tell(actor, number)
    until(lambda: cluster.odeon("inspect", target_of(actor.addressDetails))["handled"])
    cluster.odeon("stop", target_of(actor.addressDetails))
    assert until(lambda: numbers_in(journal)) == list(range(count))


class Undertaker(Puppet):
    def receiveMessage(self, message, sender):
        super().receiveMessage(message, sender)
        if isinstance(message, DeadEnvelope) and isinstance(message.deadMessage, int):
            with open(os.environ["JOURNAL"] + ".dead", "a") as file:
                print(message.deadMessage, file=file)


def test_the_queue_of_an_actor_without_a_successor_becomes_dead_letters(own, start, tmp_path, monkeypatch):
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    for limit in ("_holders.HURRY_AFTER", "_shutdown.DRAIN_TIMEOUT"):
        monkeypatch.setattr(f"odeon.thespian.{limit}", 0.3)
    system = start("h2", cluster=own)
    call(system, system.createActor(Undertaker), Actor.handleDeadLetters)
    actor = system.createActor(SlowJournal, globalName="one")
    for number in range(count := 300):
        system.tell(actor, number)
    system.shutdown()
    dead = numbers_in(tmp_path / "journal.dead")
    assert numbers_in(journal) + dead == list(range(count))
    await_loss(own, f"{len(dead)} skipped messages for {target_of(actor.addressDetails)}")


def test_a_failed_save_and_a_crash_are_reported_as_lost_changes(own, start, monkeypatch):
    monkeypatch.setenv("JOURNAL", "/dev/full")
    system, _ = (start(host, processes="", cluster=own) for host in HOSTS[:2])
    for how in ("stop", "move", "drain", "crash", "agent"):
        actor = system.createActor(Journal, globalName=how)
        until(lambda actor=actor: own.run("move", target_of(actor.addressDetails), "h2").returncode == 0)
        system.tell(actor, 1)
        name, process = target_of(actor.addressDetails), call(system, actor, pid)
        loss = f"{name} failed to handle its ActorExitRequest: OSError: [Errno 28]"
        match how:
            case "stop":
                own.odeon("stop", name)
            case "move":
                assert loss in own.run("move", name, "h1").stderr
            case "drain":
                assert loss in own.run("drain", "h2").stderr
                own.odeon("undrain", "h2")
            case "crash":
                os.kill(process, signal.SIGKILL)
                loss = f"{name} has crashed"
            case "agent":
                stop_agent(own, "h2")
        await_loss(own, loss)


def test_a_move_back_waits_for_an_interrupted_move(start, cluster, tmp_path):
    system, _ = (start(host) for host in HOSTS[:2])
    _, actor = named_on(system, "h2")
    epoch = cluster.odeon("inspect", name := target_of(actor.addressDetails))["epoch"]
    system.tell(actor, Call(block_until, tmp_path / "go"))
    move = (BIN / "odeon", "--agent", cluster.socket, "--json", "move", name)
    with running(*move, "h1", stderr=PIPE) as away:
        assert "waiting for the actor" in away.stderr.readline()
        away.send_signal(signal.SIGINT)
        assert "continues" in away.stderr.read() and away.wait() == 130
    with running(*move, "h2", stderr=PIPE) as back:
        assert "waiting for the actor" in back.stderr.readline()
        (tmp_path / "go").touch()
        assert json.load(back.stdout)["epoch"] > epoch
    assert system.listen(WAIT) == [None] and call(system, actor, variable, "HOST") == "h2"


def test_a_member_without_its_leader_explains_what_to_change(machine, cluster):
    program = """
        import odeon.thespian._names
        odeon.thespian._names.NAME_TIMEOUT = 0.1
        system = ActorSystem("multiprocTCPBase", {"Convention Address.IPv4": "127.0.0.1:18999"})
        try:
            system.createActor(Counter, globalName="one")
        finally:
            system.shutdown()
    """
    output = machine.run(machine.write(program), code=1, ODEON_AGENT=cluster.socket, ODEON_THESPIAN_NAMES="convention")
    assert "found at localhost:18999. Start the actor system that `Convention Address.IPv4` refers to" in output


def test_an_actor_that_is_killed_in_a_move_is_reported_as_lost(own, start, tmp_path, monkeypatch):
    monkeypatch.setattr("odeon.thespian._holder.MOVE_TIMEOUT", 0.5)
    system, _ = (start(host, cluster=own) for host in HOSTS[:2])
    _, actor = named_on(system, "h2")
    system.tell(actor, Call(block_until, tmp_path / "never"))
    until(lambda: own.odeon("inspect", target_of(actor.addressDetails))["running"])
    move = own.run("move", name := target_of(actor.addressDetails), "h1")
    assert move.returncode == 0 and f"{name} did not exit in time" in move.stderr
    await_loss(own, f"{name} did not exit in time")
    until(lambda: "killing the process" in own.run("logs", "--actor", name).stdout)
    assert call(system, actor, variable, "HOST") == "h1"


@pytest.mark.parametrize("order", ["123", pytest.param("321", marks=pytest.mark.long)])
def test_a_cluster_that_stops_host_by_host_saves_the_actors_of_the_last_host(own, start, tmp_path, monkeypatch, order):
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    systems, (first, second, last) = {host: start(host, cluster=own) for host in HOSTS}, (f"h{one}" for one in order)
    actors = [named_on(systems[last], host, Journal)[1] for host in HOSTS]
    process, numbers = call(systems[last], staying := actors[HOSTS.index(last)], pid), itertools.count()
    for host in (first, second):
        assert call(systems[last], staying, pid) == process, "an actor keeps running while there is a quorum"
        for actor in actors:
            systems[last].tell(actor, next(numbers))
            call(systems[last], actor, pid)
        stop_agent(own, host)
    assert sorted(numbers_in(journal)) == list(range(next(numbers)))
    stop_agent(own, last)


@pytest.mark.parametrize("second", ["leader", pytest.param("voter", marks=pytest.mark.long)])
def test_the_last_host_handles_no_message_that_it_cannot_save_and_counts_the_rest(
    own, start, tmp_path, monkeypatch, capfd, second
):
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    systems = {host: start(host, cluster=own) for host in HOSTS}
    stop_agent(own, "h1")

    def roles():
        hosts = own.odeon("--agent", own.socket.replace("/h1/", "/h2/"), "hosts")[1:]
        return len(found := {host["role"]: host["name"] for host in hosts}) == 2 and found

    stopped = until(roles)[second]
    system = systems[last := "h2" if stopped == "h3" else "h3"]
    _, actor = named_on(system, last, Journal)
    os.kill(agent_of(own, stopped), signal.SIGTERM)
    log, sent = Path(own.socket.replace("/h1/", f"/{last}/")).with_name("agent.log"), 0
    deadline = time.monotonic() + WAIT
    while "named actors are paused" not in log.read_text() and time.monotonic() < deadline:
        system.tell(actor, sent := sent + 1)
        time.sleep(0.05)
    for _ in range(10):
        system.tell(actor, sent := sent + 1)
    stop_agent(own, last)
    output = capfd.readouterr().err
    counts = re.findall(
        r"^[A-Z]+:odeon.thespian:(?:up to )?(\d+) messages (?:for .* are dead|were waiting)", output, re.MULTILINE
    )
    assert "did not exit" not in log.read_text()
    assert len(numbers_in(journal)) + sum(map(int, counts)) == sent


@pytest.mark.parametrize("quorum", ["stays", pytest.param("returns", marks=pytest.mark.long)])
def test_actors_that_have_saved_for_the_loss_of_the_quorum_resume_in_order(own, start, tmp_path, monkeypatch, quorum):
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    system, _ = (start(host, cluster=own) for host in HOSTS[:2])
    _, actor = named_on(system, "h1", Journal)
    # A drained voter looks like one that is stopping.
    own.odeon("drain", "h3")
    until(lambda: own.odeon("--agent", own.socket.replace("/h1/", "/h2/"), "hosts")[2]["state"] == "draining")
    if quorum == "returns":
        os.kill(agent_of(own, "h3"), signal.SIGSTOP)
    try:
        os.kill(agent_of(own, "h2"), signal.SIGTERM)
        sent = 0
        while is_running(agent_of(own, "h2")):
            system.tell(actor, sent)
            sent += 1
            time.sleep(0.02)
        saved = numbers_in(journal)
        if quorum == "returns":
            until(lambda: "named actors are paused" in own.log())
    finally:
        os.kill(agent_of(own, "h3"), signal.SIGCONT)
    assert saved and saved + call(system, actor, received, int) == list(range(sent))


@troupe(max_count=1)
class Feeder(Actor):
    def receiveMessage(self, message, sender):
        if isinstance(message, int):
            time.sleep(0.03)
            self.send(self.createActor(Journal, globalName=f"journal {message % 6}"), message)


@pytest.mark.long
@pytest.mark.parametrize("how", ["agents", "systems"])
def test_a_whole_cluster_stops_without_losing_the_queue_of_a_troupe(own, start, tmp_path, monkeypatch, how):
    monkeypatch.setenv("JOURNAL", str(journal := tmp_path / "journal"))
    systems = [start(host, cluster=own) for host in HOSTS]
    for number in range(3):
        systems[2].createActor(Journal, globalName=f"journal {number}")
    feeder = systems[2].createActor(Feeder)
    with systems[2].private() as sender, ThreadPoolExecutor() as threads, pytest.raises(ActorSystemFailure):
        for accepted in range(1, 1000):  # A troupe ignores the message 0.
            if accepted == 100 and how == "agents":
                threads.map(lambda host: os.kill(agent_of(own, host), signal.SIGTERM), HOSTS)
            elif accepted == 100:
                threads.submit(lambda: [system.shutdown() for system in systems])
            sender.tell(feeder, accepted)
            time.sleep(0.04 * (accepted > 100))
    until(lambda: sorted(numbers_in(journal)) == list(range(1, accepted)))


def send_forever(actor, path):
    while True:
        began = time.monotonic()
        actor.send(actor.witness, began)
        with open(path, "a") as file:
            print(began, file=file)
        time.sleep(0.01)


def tick(actor, path):
    actor.ticks = path
    actor.wakeupAfter(0)


class Ticker(Puppet):
    def receiveMessage(self, message, sender):
        super().receiveMessage(message, sender)
        if isinstance(message, WakeupMessage):
            with open(self.ticks, "a") as file:
                print(time.monotonic(), file=file)
            self.wakeupAfter(0.01)


@pytest.mark.parametrize("work", [send_forever, pytest.param(tick, marks=pytest.mark.long)])
def test_an_isolated_holder_pauses_before_its_name_moves_and_is_killed_afterwards(own, start, tmp_path, work):
    system, isolated = (start(host, cluster=own) for host in ("h1", "h3"))
    name, actor = named_on(system, "h3", Ticker)
    process, witness = call(system, actor, pid), isolated.createActor(Puppet)
    call(system, actor, setattr, "witness", witness)
    with system.private() as private:
        private.tell(actor, Call(work, times := tmp_path / "times"))
    until(times.exists)
    os.kill(agent_of(own, "h3"), signal.SIGSTOP)
    try:
        assert call(system, system.createActor(Ticker, globalName=name), variable, "HOST") == "h1"
        succeeded = time.monotonic()
    finally:
        os.kill(agent_of(own, "h3"), signal.SIGCONT)
    until(lambda: not is_running(process))
    assert float(times.read_text().split()[-1]) < succeeded
    until(lambda: f"{name} was killed, or has lost its name" in own.run("status").stdout)
    assert call(isolated, witness, variable, "HOST") == "h3"
    assert call(isolated, isolated.createActor(Ticker, globalName=name), variable, "HOST") == "h1"


@pytest.mark.long
@pytest.mark.parametrize("victim", ["h1", "h3", "admin"])
@pytest.mark.parametrize("requirements", [{}, {"role": "gpu"}])
def test_a_name_gets_a_new_holder_after_a_crash(own, start, victim, requirements):
    """The two fit systems have different capabilities, so a name with requirements cannot move by itself."""
    _, system, _ = (start(host, "", own, host_name=host, role="web" if host == "h2" else "gpu") for host in HOSTS)
    named_on(system, "h2")
    name, actor = named_on(system, "h3" if victim == "admin" else victim, requirements=requirements)
    process, began = call(system, actor, pid), time.monotonic()
    os.kill(admin_of(process) if victim == "admin" else agent_of(own, victim), signal.SIGKILL)
    until(lambda: not is_running(process))
    assert call(system, system.createActor(Puppet, requirements, name), pid) != process
    print(f"a new holder replied after {time.monotonic() - began:.1f} s")


@pytest.mark.parametrize("stopped", ["h1", pytest.param("h3", marks=pytest.mark.long)])
def test_a_poll_on_three_hosts_loses_no_vote_in_a_planned_stop(machine, own, stopped):
    admins, ports, questions = [next(PORTS) for _ in HOSTS], {host: free_port() for host in HOSTS}, "abcdefghi"
    accepted, refused, is_over = [], set(), threading.Event()

    def http(host, question, body=None):
        return urllib.request.urlopen(f"http://127.0.0.1:{ports[host]}/{question}", body, WAIT).read()

    def counts(host):
        return {(one, answer): count for one in questions for answer, count in json.loads(http(host, one)).items()}

    def vote(host):
        for question, answer in itertools.cycle(itertools.product(questions, ["yes", "no"])):
            if is_over.is_set():
                return
            try:
                http(host, question, answer.upper().encode())
                accepted.append((question, answer))
            except urllib.error.HTTPError as error:
                refused.add((host, error.code))
            time.sleep(0.005)

    @contextlib.contextmanager
    def voting():
        is_over.clear()
        with ThreadPoolExecutor() as threads:
            voters = threads.map(vote, HOSTS)
            try:
                yield
                more_votes()
            finally:
                is_over.set()
            list(voters)

    def more_votes():
        enough = len(accepted) + 300
        until(lambda: len(accepted) > enough)

    with contextlib.ExitStack() as stack:
        for host, admin in zip(HOSTS, admins, strict=True):
            server = machine.start(
                *("-m", "gunicorn", "--preload", f"--bind=127.0.0.1:{ports[host]}", "thespian_poll"),
                ODEON_AGENT=own.socket.replace("/h1/", f"/{host}/"),
                ODEON_THESPIAN_NAMES="convention",
                POLL_FOLDER=str(machine.folder),
                POLL_CAPABILITIES=json.dumps(
                    {"Admin Port": admin, "Convention Address.IPv4": f"127.0.0.1:{admins[0]}"}
                ),
            )
            stack.enter_context(server), stack.callback(server.terminate)
        until(lambda: all(map(is_listening, ports.values())))
        assert counts("h3") == {}
        with voting():
            until(lambda: {row["host"] for row in own.odeon("names")} == set(HOSTS))
        until(lambda: all(counts(host) == Counter(accepted) for host in HOSTS))
        with voting():
            more_votes()
            stop_agent(own, stopped)
        assert refused == {(stopped, 503)} and list(machine.folder.glob("*.json"))
        until(lambda: all(counts(host) == Counter(accepted) for host in HOSTS if host != stopped))
        print(f"{len(accepted)} votes")

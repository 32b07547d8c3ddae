"""Whole Thespian programs under `python -m odeon.thespian`, which start their own agent."""

import fcntl
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request

import pytest

from hosts import BIN, ROOT, dev_cluster, free_port, is_listening, until
from odeon.thespian import _agent_keeper
from thespian_systems import admin_of, parent_of


@pytest.mark.parametrize("base", ["multiprocTCPBase", "multiprocUDPBase", "multiprocQueueBase", "odeon"])
def test_classes_in_main_work_and_the_script_runs_once(machine, base):
    program = """
        class Job:
            number = 6

        @troupe()
        class Squarer(ActorTypeDispatcher):
            def receiveMsg_Job(self, job, sender):
                print("working for", sys.argv[1])
                job.number **= 2
                self.send(sender, job)

        print("starting")
        system = ActorSystem(sys.argv[1])
        squarer = system.createActor(Squarer)
        print(system.ask(squarer, Job(), 30).number, "(O|" in str(squarer))
        ActorSystem().shutdown()
    """
    assert machine.run(machine.write(program), base) == f"starting\nworking for {base}\n36 True\n"


def test_logging_reaches_the_terminal_or_the_handlers_of_log_defs(machine):
    program = """
        early = logging.getLogger("early")

        class Talker(Actor):
            def receiveMessage(self, message, sender):
                early.debug("too low")
                early.info("got %s", message, extra={"unpicklable": sys.stdout})
                1 / 0

        definitions = {
            "version": 1,
            "formatters": {"actor": {"format": "%(actorAddress)s %(message)s"}},
            "handlers": {"file": {"class": "logging.FileHandler", "filename": "log", "formatter": "actor"}},
            "root": {"handlers": ["file"], "level": "INFO"},
        }
        system = ActorSystem("multiprocTCPBase", logDefs=definitions if sys.argv[1:] else None)
        print(system.createActor(Talker))
        system.shutdown()
    """
    output = machine.run(machine.write(program))
    assert "ZeroDivisionError" in output and "got" not in output
    [address] = machine.run("app.py", "with definitions").splitlines()
    log = (machine.folder / "log").read_text()
    assert log.startswith(f"{address} got ActorExitRequest\n") and "ZeroDivisionError" in log


@pytest.mark.parametrize("owner", ["early", "logging.getLogger()"])
def test_a_logger_of_the_program_keeps_its_handlers_in_actors(machine, owner):
    program = f"""
        early = logging.getLogger("early")
        {owner}.addHandler(logging.FileHandler("log"))

        class Talker(Actor):
            def receiveMessage(self, message, sender):
                early.warning("to the file")
                logging.getLogger("late").warning("to the admin")

        system = ActorSystem("multiprocTCPBase")
        system.createActor(Talker)
        system.shutdown()
    """
    assert machine.run(machine.write(program)) == "WARNING:late:to the admin\n"
    assert (machine.folder / "log").read_text() == "to the file\n"


@pytest.mark.parametrize("processes", ["", "1"])
def test_a_queue_system_passes_pipes_and_sockets_in_both_directions(machine, processes):
    program = """
        import multiprocessing, socket

        class Plumber(Actor):
            def receiveMessage(self, message, sender):
                if isinstance(message, list):
                    message[0].send("through the pipe")
                    ours, theirs = socket.socketpair()
                    ours.send(b"through the socket")
                    self.send(sender, theirs)

        for _ in range(2):
            system = ActorSystem("multiprocQueueBase")
            ours, theirs = multiprocessing.Pipe()
            print(system.ask(system.createActor(Plumber), [theirs], 30).recv(99).decode(), "and", ours.recv())
            system.shutdown()
    """
    output = machine.run(machine.write(program), ODEON_THESPIAN_PROCESSES=processes)
    assert output == "through the socket and through the pipe\n" * 2


@pytest.mark.parametrize("processes", ["", "1"])
@pytest.mark.parametrize("method", ["fork", "forkserver"])
def test_the_managers_pools_and_daemons_of_an_actor_end_with_it_but_not_those_of_the_program(
    machine, processes, method
):
    program = f"""
        import multiprocessing

        class Parent(Actor):
            def receiveMessage(self, message, sender):
                if message == "start":
                    kept.extend([multiprocessing.Manager(), multiprocessing.Pool(1)])
                    multiprocessing.Process(target=time.sleep, args=[300], daemon=True).start()
                    own.append(kept[1].apply(abs, [-1]))
                    self.send(sender, "started")

        if __name__ == "__main__":
            multiprocessing.set_start_method("{method}")
            kept, own = [], multiprocessing.Manager().list()
            system = ActorSystem("multiprocTCPBase")
            system.ask(system.createActor(Parent), "start", 30)
            system.shutdown()
            print(own)
    """
    assert machine.run(machine.write(program), ODEON_THESPIAN_PROCESSES=processes) == "[1]\n"
    until(lambda: not machine.processes())


def test_a_daemon_has_its_port_open_and_a_child_to_wait_for_until_the_shutdown(machine):
    start = f"ActorSystem('multiprocTCPBase', {{'Admin Port': {(port := free_port())}}})"
    program = f"""
        import ctypes
        ctypes.CDLL(None).prctl(36, int(sys.argv[1]))  # PR_SET_CHILD_SUBREAPER: it adopts orphans, like process 1.
        {start}
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG)  # It fails without a child.
        print("started", flush=True)
        try:
            while os.wait():
                pass
        except ChildProcessError:
            pass
    """
    for adopts in (0, 1):
        daemon = machine.start(machine.write(program), str(adopts))
        assert until(machine.output).startswith("started")
        with socket.create_connection(("127.0.0.1", port), 30) as connection:
            assert connection.recv(1) == b""
        machine.run(machine.write(f"{start}.shutdown()", "stop.py"))
        assert not is_listening(port) and daemon.wait(30) == 0


def test_a_system_runs_although_its_port_is_taken(machine):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        program = f"ActorSystem('multiprocTCPBase', {{'Admin Port': {taken.getsockname()[1]}}}).shutdown()"
        assert "runs without its Admin Port" in machine.run(machine.write(program))


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_actors_can_save_when_the_agent_ends_and_a_tell_raises_from_then_on(machine, how):
    program = """
        class Saver(Actor):
            def receiveMessage(self, message, sender):
                if isinstance(message, ActorExitRequest):
                    print("saved")
                else:
                    self.send(sender, message)

        def tell():
            try:
                system.tell(saver, "lost")
            except ActorSystemFailure:
                print("the tell raised")

        system = ActorSystem("multiprocTCPBase", transientUnique=True)
        print(system.ask(saver := system.createActor(Saver), "ready", 30), flush=True)
        try:
            system.listen()
        except ActorSystemFailure:
            tell()
        successor = ActorSystem("multiprocTCPBase", transientUnique=True)
        tell()
        successor.shutdown()
    """
    running = machine.start(machine.write(program))
    until(machine.output)
    os.kill(machine.agent(), how)
    assert running.wait() == 0, machine.output()
    assert [machine.output().count(word) for word in ("saved", "the tell raised")] == [1, 2], machine.output()


COUNT = """
    system = ActorSystem(sys.argv[1])
    os.write(1, b"%d " % system.ask(system.createActor(Counter, globalName="counter"), "", 30))
"""
STOP = "ActorSystem('multiprocTCPBase').shutdown()"


def test_programs_that_start_together_share_one_system_which_outlives_them(machine):
    machine.write(COUNT)
    assert [program.wait() for program in [machine.start("app.py", "multiprocTCPBase") for _ in range(3)]] == [0] * 3
    assert sorted(machine.output().split()) == ["1", "2", "3"]
    assert machine.run("app.py", "multiprocTCPBase") == "4 "
    machine.run(machine.write(STOP, "stop.py"))
    assert machine.run("app.py", "multiprocTCPBase") == "1 "
    machine.run("stop.py")


def test_a_queue_system_ends_with_its_program(machine):
    assert machine.run(machine.write(COUNT), "multiprocQueueBase") == "1 "
    until(lambda: not machine.processes())


@pytest.mark.parametrize("call", ["count()", "await asyncio.to_thread(count)"])
def test_a_system_can_start_on_an_event_loop_or_another_thread(machine, call):
    program = f"import asyncio\ndef count():{COUNT}\nasync def main(): {call}\nasyncio.run(main())"
    assert machine.run(machine.write(program), "multiprocQueueBase") == "1 "


def test_a_program_uses_the_agent_at_the_default_socket(machine):
    (state := machine.folder / "odeon").mkdir()
    with dev_cluster() as cluster:
        (state / "agent.sock").symlink_to(cluster.socket)
        assert machine.run(machine.write(COUNT + "    system.shutdown()"), "multiprocTCPBase") == "1 "
    assert not (state / "thespian").exists()


@pytest.mark.long
@pytest.mark.parametrize("victim", ["agent", "supervisor", "admin"])
def test_a_system_leaves_nothing_behind_when_a_vital_process_is_killed(machine, victim):
    program = """
        class Reporter(Actor):
            def receiveMessage(self, message, sender):
                self.send(sender, os.getpid())

        system = ActorSystem("multiprocTCPBase")
        print(system.ask(system.createActor(Reporter), "", 30))
    """
    worker = int(machine.run(machine.write(program)))
    admin = admin_of(worker)
    os.kill({"agent": machine.agent(), "supervisor": parent_of(worker), "admin": admin}[victim], signal.SIGKILL)
    until(lambda: not machine.processes())
    assert machine.run(machine.write(COUNT + "    system.shutdown()"), "multiprocTCPBase") == "1 "


@pytest.mark.long
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("shuts_down", [True, False])
def test_a_program_can_start_a_new_system_after_its_agent_has_stopped(machine, how, shuts_down):
    program = f"""
        system = ActorSystem("multiprocTCPBase", transientUnique=True)
        system.ask(system.createActor(Counter, globalName="counter"), "", 30)
        print("listening", flush=True)
        try:
            system.listen()
        except ActorSystemFailure:
            if {shuts_down}:
                system.shutdown()
                time.sleep(2)  # The client's backoff grows meanwhile.
        system = ActorSystem("multiprocTCPBase", transientUnique=True)
        print("count", system.ask(system.createActor(Counter, globalName="counter"), "", 30))
        system.shutdown()
    """
    running = machine.start(machine.write(program))
    until(machine.output)
    os.kill(machine.agent(), how)
    assert running.wait() == 0 and "count 1\n" in machine.output(), machine.output()


def test_a_private_agent_serves_other_users_if_its_program_is_interrupted_while_it_starts(machine):
    socket = machine.folder / "agent.sock"
    reader, writer = os.pipe()
    os.close(reader)
    with open(machine.folder / "users.lock", "w") as user, open(writer, "w") as broken:
        fcntl.flock(user, fcntl.LOCK_SH)
        command = [sys.executable, "-I", _agent_keeper.__file__, BIN / "odeon", socket, "30"]
        assert subprocess.run(command, stdout=broken, stderr=subprocess.PIPE).stderr == b""
        assert machine.run(machine.write(COUNT), "multiprocQueueBase", ODEON_AGENT=str(socket)) == "1 "


def test_ctrl_c_interrupts_a_listen(machine):
    program = """
        system = ActorSystem("multiprocTCPBase")
        try:
            print("listening", flush=True)
            system.listen()
        finally:
            system.shutdown()
    """
    running = machine.start(machine.write(program))
    until(machine.output)
    running.send_signal(signal.SIGINT)
    assert running.wait() == -signal.SIGINT


@pytest.mark.long
@pytest.mark.parametrize("preload", [[], ["--preload"]])
def test_a_web_app_can_start_the_system_while_it_is_imported(machine, preload):
    program = """
        system = ActorSystem("multiprocTCPBase")
        counter = system.createActor(Counter, globalName="counter")

        def application(request, start_response):
            start_response("200 OK", [])
            return [b"%d" % system.ask(counter, "", 30)]
    """
    machine.write(program)
    port = free_port()
    server = machine.start("-m", "gunicorn", "--workers=2", f"--bind=127.0.0.1:{port}", *preload, "app")
    until(lambda: is_listening(port))
    counts = [int(urllib.request.urlopen(f"http://127.0.0.1:{port}").read()) for _ in range(10)]
    server.terminate()
    server.wait()
    machine.run(machine.write(STOP, "stop.py"))
    assert counts == list(range(1, 11))


@pytest.mark.parametrize(
    ("arguments", "variables", "explanation"),
    [
        ("logDefs={'version': 1, 'root': {'handlers': ['nope']}}", {}, "`logDefs` is not valid"),
        ("{'Convention Address.IPv4': 'localhost:x'}", {}, "localhost:x is not the `host:port`"),
        ("{'output': sys.stdout}", {}, "the capability 'output' cannot be pickled"),
        ("", {"ODEON_THESPIAN_PROCESSES": "0"}, "must be `each`, `cores` or a number"),
        ("", {"ODEON_AGENT": "missing/agent.sock"}, "no agent is listening at"),
    ],
)
def test_a_wrong_setting_is_explained(machine, arguments, variables, explanation):
    output = machine.run(machine.write(f"ActorSystem('multiprocTCPBase', {arguments})"), code=1, **variables)
    assert explanation in output.splitlines()[-1]


def test_the_programs_of_the_migration_page_run(machine):
    for code in re.findall(r"```python\n(.*?)```", (ROOT / "docs/thespian.md").read_text(), re.DOTALL):
        (machine.folder / re.match(r"# (\w+\.py)\n", code)[1]).write_text(code)
    assert machine.run("app.py") == "1\n"
    (machine.folder / "adapter.py").replace(machine.folder / "visits.py")
    with dev_cluster(machine.folder / "pages.py") as cluster:
        assert [machine.run("app.py", ODEON_AGENT=cluster.socket) for _ in range(2)] == ["1\n", "2\n"]

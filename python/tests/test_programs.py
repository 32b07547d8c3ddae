"""`odeon.run` without an agent: states, signals, exits and warnings."""

import multiprocessing
import signal
import subprocess
import sys
import time

import pytest

import odeon
from hosts import running, until
from worker import Add, Counter, Get

PROGRAM = """
import asyncio, sys, odeon
from worker import *

async def serve(system):
    counter = system.named(Counter, 1)
    await counter.ask(Add(1))
    print((await counter.ask(Get())).value)
    {}

odeon.run(Counter, serve=serve)
"""


def program(statement, folder, **variables):
    return running(sys.executable, "-c", PROGRAM.format(statement), stderr=subprocess.PIPE, cwd=folder, **variables)


def output_of(folder, **variables):
    with program("return", folder, **variables) as process:
        return process.communicate(timeout=20)


def test_a_program_keeps_its_states_in_the_working_directory(tmp_path):
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    for count in (1, 2):
        printed, logged = output_of(tmp_path)
        assert printed == f"{count}\n"
        assert f"states are kept in {tmp_path / '.odeon/main/states'}" in logged
    assert subprocess.check_output(["git", "status", "--porcelain"], cwd=tmp_path) == b""
    assert output_of(tmp_path, ODEON_DATA="elsewhere")[0] == "1\n"


def test_a_second_process_on_the_folder_is_refused(tmp_path):
    with program("await system.stopping()", tmp_path) as first:
        assert first.stdout.readline() == "1\n"
        printed, logged = output_of(tmp_path)
        assert printed == "" and "in use by another program" in logged and "Traceback" not in logged
    assert output_of(tmp_path)[0] == "2\n"


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
async def test_a_forked_process_does_not_keep_a_closed_folder_locked(tmp_path):
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(30,), daemon=True)
    async with odeon.local(states=tmp_path) as system:
        await system.named(Counter, 1).ask(Add(1))
        child.start()
    try:
        async with odeon.local(states=tmp_path) as system:
            assert (await system.named(Counter, 1).ask(Get())).value == 1
    finally:
        child.kill()
        child.join()


async def test_a_local_system_starts_a_durable_actor_only_with_a_folder_or_in_memory(tmp_path):
    async with odeon.local() as system:
        for send in (system.named(Counter, 1).ask, system.named(Counter, 1).tell):
            with pytest.raises(odeon.StartFailed, match=r"py.counter/1 is durable.*states=FOLDER.*in_memory=True"):
                await send(Add(1))
    async with odeon.local(in_memory=True) as system:
        await system.named(Counter, 1).ask(Add(1))
        assert (await system.named(Counter, 1).ask(Get())).value == 1
    with pytest.raises(ValueError, match="only one"):
        async with odeon.local(states=tmp_path, in_memory=True):
            pass


def test_every_graceful_end_saves_the_states(tmp_path):
    ends = [
        ("await system.stopping()", signal.SIGINT, 0),
        ("await system.stopping()", signal.SIGTERM, 0),
        ("sys.exit(3)", None, 3),
        ("raise ValueError", None, 1),
        ("return", None, 0),
    ]
    for count, (statement, sent, code) in enumerate(ends, 1):
        with program(statement, tmp_path) as process:
            assert process.stdout.readline() == f"{count}\n"
            if sent:
                process.send_signal(sent)
            assert process.wait(20) == code
            assert ("Traceback" in process.stderr.read()) == (code == 1)


def test_a_second_ctrl_c_ends_a_program_whose_handler_is_stuck(tmp_path):
    with program("await counter.ask(Sleep(100))", tmp_path) as process:
        assert "sleeping\n" in process.stdout
        assert until(lambda: process.send_signal(signal.SIGINT) or process.poll()) == 130


def test_each_handler_with_a_blocking_call_is_logged(tmp_path):
    with program("await counter.ask(Sleep(0.5)); await counter.ask(SleepInTask(0.5))", tmp_path) as process:
        lines = process.communicate(timeout=20)[1].splitlines()
    for message in ('Sleep"', 'SleepInTask"'):
        assert any(all(part in line for part in ("blocking=True", "py.counter/1", message)) for line in lines), lines

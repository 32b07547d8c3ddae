"""`odeon.run` without an agent: signals, exits and warnings."""

import signal
import subprocess
import sys

import pytest

from hosts import running, until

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


def program(statement, **variables):
    return running(sys.executable, "-c", PROGRAM.format(statement), stderr=subprocess.PIPE, **variables)


def test_every_graceful_end_saves_the_states(tmp_path):
    ends = [
        ("await system.stopping()", signal.SIGINT, 0),
        ("await system.stopping()", signal.SIGTERM, 0),
        ("sys.exit(3)", None, 3),
        ("raise ValueError", None, 1),
        ("return", None, 0),
    ]
    for count, (statement, sent, code) in enumerate(ends, 1):
        with program(statement, ODEON_DATA=tmp_path) as process:
            assert process.stdout.readline() == f"{count}\n"
            if sent:
                process.send_signal(sent)
            assert process.wait(20) == code
            assert ("Traceback" in process.stderr.read()) == (code == 1)


def test_a_second_ctrl_c_ends_a_program_whose_handler_is_stuck():
    with program("await counter.ask(Sleep(100))") as process:
        assert "sleeping\n" in process.stdout
        assert until(lambda: process.send_signal(signal.SIGINT) or process.poll()) == 130


@pytest.mark.parametrize("message", ["Sleep", "SleepInTask"])
def test_a_blocking_call_in_a_handler_is_logged(message):
    with program(f"await counter.ask({message}(0.5))") as process:
        lines = process.communicate(timeout=20)[1].splitlines()
        assert any(all(part in line for part in ("blocking=True", "py.counter/1", message)) for line in lines), lines

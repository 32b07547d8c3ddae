"""Actors and helpers for the tests of `odeon.thespian`."""

import os
import time
from pathlib import Path

from thespian.actors import Actor, ActorExitRequest, ActorSystemMessage

WAIT = 30


class Call:
    """Makes a `Puppet` call a function with itself, and reply with the result."""

    def __init__(self, function, *arguments):
        self.function, self.arguments = function, arguments


class Puppet(Actor):
    def __init__(self):
        self.received, self.farewell = [], None

    @staticmethod
    def actorSystemCapabilityCheck(capabilities, requirements):
        return requirements.items() <= capabilities.items()

    def receiveMessage(self, message, sender):
        if isinstance(message, Call):
            self.send(sender, [message.function(self, *message.arguments)])
        else:
            self.received.append(message)
        if isinstance(message, ActorExitRequest) and self.farewell:
            self.farewell.touch()


class Echo(Actor):
    def receiveMessage(self, message, sender):
        if not isinstance(message, ActorSystemMessage):
            self.send(sender, message)


def call(system, actor, function, *arguments):
    [result] = system.ask(actor, Call(function, *arguments), WAIT)
    return result


def received(actor, kind=object):
    return [message for message in actor.received if isinstance(message, kind)]


def pid(_):
    return os.getpid()


def variable(_, name):
    return os.environ[name]


def send_numbers(actor, receiver, count):
    for number in range(count):
        actor.send(receiver, number)


def block_until(_, path):
    deadline = time.monotonic() + 2 * WAIT
    while not path.exists() and time.monotonic() < deadline:
        time.sleep(0.01)


def is_running(process):
    try:
        return ") Z " not in Path(f"/proc/{process}/stat").read_text()
    except OSError:
        return False

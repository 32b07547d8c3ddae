"""The background thread of a Thespian process."""

import os
import queue
import threading

from odeon.thespian._reactor import Reactor
from thespian_actors import WAIT


class Operation:
    """Stands for an operation of the runtime, which is ready at its second poll."""

    def __init__(self):
        self.polled, self.token = threading.Event(), None

    def poll(self, _, token):
        self.token, was_polled = token, self.polled.is_set()
        self.polled.set()
        return ("result",) if was_polled else None


def test_timers_run_on_the_reactor_in_the_order_of_their_times():
    reactor, calls = Reactor(), queue.SimpleQueue()

    def arm():
        for delay, name in [(3600, "never"), (0.2, "third"), (0, "first"), (0, "second")]:
            reactor.later(delay, lambda name=name: calls.put((name, reactor.is_current())))

    reactor.later(0, arm)
    assert [calls.get(timeout=WAIT) for _ in range(3)] == [("first", True), ("second", True), ("third", True)]
    reactor.later(0, lambda: calls.put("woken"))
    assert calls.get(timeout=WAIT) == "woken" and not reactor.is_current()


def test_a_callback_that_raises_is_printed_and_stops_nothing(capsys):
    reactor, done = Reactor(), threading.Event()
    reactor.later(0, lambda: 1 / 0)
    reactor.later(0, done.set)
    assert done.wait(WAIT) and "ZeroDivisionError" in capsys.readouterr().err


def test_a_reader_is_called_when_its_file_is_readable():
    reactor, calls, (reader, writer) = Reactor(), queue.SimpleQueue(), os.pipe()
    reactor.on_readable(reader, lambda: calls.put(os.read(reader, 1)))
    os.write(writer, b"ab")
    assert [calls.get(timeout=WAIT) for _ in range(2)] == [b"a", b"b"]


def test_an_operation_gives_its_result_once_unless_it_is_cancelled():
    reactor, calls, operations = Reactor(), queue.SimpleQueue(), [Operation(), Operation()]
    cancel, _ = (reactor.when(one, lambda result, one=one: calls.put((one, result))) for one in operations)
    assert all(one.polled.wait(WAIT) for one in operations)
    cancel()
    for one in operations * 2:
        reactor.later(0, lambda one=one: reactor._poll(one.token))
    reactor.later(0, lambda: calls.put("end"))
    assert [calls.get(timeout=WAIT) for _ in range(2)] == [(operations[1], "result"), "end"]

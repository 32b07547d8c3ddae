"""A process stops while an actor has more forwarded messages than it can handle in time. This file is also the worker.

`tests/scenarios/hosts/long_queues.rs` has the same tests for Rust.
"""

import os
import signal
import sys
import time
from pathlib import Path

import pytest

import odeon
from hosts import dev_cluster, until

# At 25 a second, they take longer than a worker has to stop.
COUNT = 600


class Item(odeon.Message[None]):
    number: int


class SlowDown(odeon.Message[None]): ...


class Sink(odeon.Actor, name="queues.sink"):
    seconds: float = 0

    def slow_down(self, _: SlowDown) -> None:
        self.seconds = 0.04

    def item(self, item: Item) -> None:
        time.sleep(self.seconds)
        with open(os.environ["HANDLED"], "a") as file:
            print(item.number, file=file)


class Router(odeon.Actor, name="queues.router"):
    def item(self, item: Item) -> odeon.Deferred:
        return self.ctx.forward(self.ctx.named(Sink, "a"), item)


def router_has_handled(cluster):
    return cluster.odeon("inspect", "queues.router/a")["handled"]


def stop_the_agent(cluster):
    os.kill(cluster.hosts[1]["pid"], signal.SIGTERM)


def restart_the_worker(cluster):
    cluster.odeon("--agent", cluster.socket.replace("/h1/", "/h2/"), "workers", "restart", "w1")


@pytest.mark.parametrize("stop", [stop_the_agent, pytest.param(restart_the_worker, marks=pytest.mark.long)])
def test_the_next_instance_gets_the_queue(stop, tmp_path):
    handled = Path(tmp_path, "handled")
    handled.touch()
    with dev_cluster(f"{sys.executable} {__file__}", hosts=3, HANDLED=str(handled)) as cluster:
        router, sink = cluster.system.named(Router, "a"), cluster.system.named(Sink, "a")
        until(lambda: cluster.run("ask", "queues.router/a", "Item", '{"number": 0}').returncode == 0)
        for name in ["queues.router/a", "queues.sink/a"]:
            until(lambda name=name: cluster.run("move", name, "h2").returncode == 0)
        odeon.block(sink.ask(SlowDown()))
        # The count begins with the instance, which is new only if the router has moved.
        before = router_has_handled(cluster)
        for number in range(1, COUNT):
            odeon.block(router.tell(Item(number)))
        until(lambda: router_has_handled(cluster) == before + COUNT - 1)

        stop(cluster)
        until(lambda: len(handled.read_text().split()) >= COUNT)
        assert [int(number) for number in handled.read_text().split()] == list(range(COUNT))


if __name__ == "__main__":
    odeon.run(Router, Sink, processes=1)

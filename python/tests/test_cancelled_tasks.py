"""An operator cancels a task whose actor cannot handle the outcome yet. This file is also the worker."""

import os
import sys
from pathlib import Path

import odeon
from hosts import dev_cluster, until

# Behind this many stuck deliveries, an outcome waits if its handler is known to add more.
DELIVERIES = 1500


class Begin(odeon.Message[None]): ...


class Wait(odeon.Message[None]): ...


class Note(odeon.Message[None]): ...


class Failures(odeon.Message[int]): ...


class Gate(odeon.Actor, name="cancelled.gate", durable=True):
    def started(self) -> None:
        if not Path(os.environ["OPEN"]).exists():
            raise RuntimeError("closed")

    def note(self, _: Note) -> None: ...


class Owner(odeon.Actor, name="cancelled.owner", durable=True):
    failed: int = 0

    def begin(self, _: Begin) -> None:
        self.ctx.run_task("first", Wait())
        self.ctx.run_task("wait", Wait())
        for _ in range(DELIVERIES):
            self.ctx.deliver(self.ctx.named(Gate, "a"), Note())

    @staticmethod
    @odeon.task()
    async def wait(_: Wait, task: odeon.Task) -> None:
        await task.sleep(500)

    def task_failed(self, _: odeon.TaskFailed) -> None:
        self.failed += 1
        self.ctx.deliver(self.ctx.named(Gate, "a"), Note())

    @odeon.reads
    def failures(self, _: Failures) -> int:
        return self.failed


def test_a_repeated_cancellation_keeps_the_failure_for_its_handler(tmp_path):
    with dev_cluster(f"{sys.executable} {__file__}", OPEN=str(tmp_path / "open")) as cluster:
        owner = cluster.system.named(Owner, "a")
        odeon.block(owner.ask(Begin(), timeout=30))
        cluster.odeon("tasks", "cancel", "cancelled.owner/a", "first")
        until(lambda: len(cluster.odeon("tasks")) == 1)
        for _ in range(2):
            assert cluster.run("tasks", "cancel", "cancelled.owner/a", "wait").returncode == 0
        assert [task["error"] for task in cluster.odeon("tasks")] == ["an operator has cancelled the task"]
        (tmp_path / "open").touch()
        until(lambda: cluster.odeon("tasks") == [], seconds=90)
        assert odeon.block(owner.ask(Failures())) == 2


if __name__ == "__main__":
    odeon.run(Owner, Gate, processes=1)

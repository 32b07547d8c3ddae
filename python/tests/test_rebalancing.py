"""Rebalancing sees the time that Python handlers compute. This file is also the worker."""

import asyncio
import sys
import time

import odeon
from hosts import dev_cluster, until


class Compute(odeon.Message[None]): ...


class Solver(odeon.Actor, name="test.solver", durable=True):
    async def compute(self, _: Compute) -> None:
        await asyncio.sleep(0.001)
        end = time.thread_time() + 0.02
        while time.thread_time() < end:
            pass


def test_computing_after_an_await_counts_as_work():
    with dev_cluster() as cluster:
        cluster.odeon("run", sys.executable, "--", __file__)
        until(lambda: cluster.run("ask", "test.solver/a", "Compute").returncode == 0)
        solver = cluster.system.named(Solver, "a")

        async def keep_busy():
            for _ in range(25):
                await solver.ask(Compute())

        def cores():
            asyncio.run(keep_busy())
            return cluster.odeon("rebalance", "--dry-run")[0]["work"]

        # The messages alone would count as less than a hundredth of a core.
        until(lambda: cores() > 0.05)


if __name__ == "__main__":
    odeon.run(Solver, processes=1)

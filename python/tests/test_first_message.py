"""A first message that is refused or undone creates no actor under a real agent. This file is also its worker."""

import asyncio
import os
import sys
import time

import pytest

import odeon
from hosts import dev_cluster


class Add(odeon.Message[int]):
    by: int


class Crash(odeon.Message[None]):
    after: float


class Total(odeon.Actor, name="first.total", durable=True):
    value: int = 0

    def add(self, add: Add) -> int:
        self.value += add.by
        if self.value < 0:
            raise ValueError("negative")
        return self.value

    async def crash(self, crash: Crash) -> None:
        await asyncio.sleep(crash.after)
        os._exit(9)


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        assert cluster.odeon("ask", "first.total/used", "Add", '{"by": 1}') == 1
        yield cluster


def until_only(cluster, names):
    deadline = time.monotonic() + 20
    while True:
        listed = [sorted(row["name"] for row in cluster.odeon(*command)) for command in (["names"], ["state", "list"])]
        if listed == [names, names]:
            return
        assert time.monotonic() < deadline, listed
        time.sleep(0.05)


def test_a_refused_or_failed_first_message_leaves_no_name_and_no_state(cluster):
    for key in ("used", "new"):
        for message, body in [("Add", '{"by": "many"}'), ("Add", '{"by": -5}'), ("Unknown", "{}")]:
            assert cluster.run("ask", f"first.total/{key}", message, body).returncode != 0
            until_only(cluster, ["first.total/used"])


async def test_the_key_of_a_failed_first_message_is_stored_without_an_actor(cluster):
    total = cluster.system.named(Total, "keyed")
    with pytest.raises(odeon.Handler, match="negative"):
        await total.ask(Add(-1), idempotency_key="k")
    assert "keyed" not in [key async for key in cluster.system.keys(Total)]
    assert "keyed" not in [key async for key, _ in cluster.system.states(Total)]
    until_only(cluster, ["first.total/used"])
    with pytest.raises(odeon.NoSuchActor):
        await cluster.system.existing(Total, "keyed").ask(Add(1))
    assert await total.ask(Add(5)) == 5
    with pytest.raises(odeon.Handler, match="negative"):
        await total.ask(Add(-1), idempotency_key="k")
    assert await cluster.system.delete(total)


async def test_the_message_after_a_failed_first_one_creates_the_actor(cluster):
    async def fail_and_succeed(total):
        with pytest.raises(odeon.Handler, match="negative"):
            await total.ask(Add(-1), timeout=30)
        return await total.ask(Add(2), timeout=30)

    totals = [cluster.system.named(Total, key) for key in range(50)]
    assert await asyncio.gather(*map(fail_and_succeed, totals)) == [2] * 50
    for total in totals:
        assert await cluster.system.delete(total)


@pytest.mark.parametrize("after", [0, 0.3])
def test_a_crash_during_the_first_message_leaves_no_name_and_no_state(cluster, after):
    assert cluster.run("ask", "first.total/crashed", "Crash", f'{{"after": {after}}}').returncode != 0
    assert cluster.odeon("ask", "first.total/used", "Add", '{"by": 0}', "--timeout=30s") == 1
    until_only(cluster, ["first.total/used"])


if __name__ == "__main__":
    odeon.run(Total, processes=1)

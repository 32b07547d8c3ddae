"""The keys of names and of asks under a real agent. This file is also their worker."""

import json
import sys
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

import pytest

import odeon
from hosts import dev_cluster


@dataclass
class Receipt:
    orders: int
    price: Decimal


class Order(odeon.Message[Receipt]):
    items: dict[str, int]
    tags: set[str]
    price: Decimal
    note: odeon.Json = None


class Count(odeon.Message[int]): ...


class Day(odeon.Actor, name="py.day", durable="always"):
    orders: int = 0

    def __init__(self, day: date) -> None:
        self._day = day

    def order(self, order: Order) -> Receipt:
        self.orders += 1
        return Receipt(self.orders, order.price)

    def count(self, _: Count) -> int:
        self.orders += 1
        return self.orders


class Seat(odeon.Actor, name="py.seat"):
    def __init__(self, number: int) -> None:
        self.number = number

    def count(self, _: Count) -> int:
        return self.number


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        yield cluster


@pytest.mark.parametrize(("key", "is_json_first"), [("2030-01-01", False), ("2030-01-02", True)])
def test_equal_values_are_the_same_message_in_python_and_json(cluster, key, is_json_first):
    def as_python(order):
        return cluster.system.named(Day, key).blocking.ask(order, idempotency_key="k")

    def as_json():
        order = {"note": {"y": 2, "x": 1}, "price": "9.90", "tags": ["b", "a"], "items": {"jam": 2, "tea": 1}}
        return cluster.odeon("ask", f"py.day/{key}", "Order", json.dumps(order), "--idempotency-key", "k")

    if is_json_first:
        as_json()
    for order in (
        Order({"tea": 1, "jam": 2}, {"a", "b"}, Decimal("9.90"), {"x": 1, "y": 2}),
        Order({"jam": 2, "tea": 1}, {"b", "a"}, Decimal("9.9"), {"y": 2, "x": 1}),
    ):
        assert as_python(order) == Receipt(1, Decimal("9.90"))
    assert as_json() == {"orders": 1, "price": "9.90"}
    with pytest.raises(odeon.Unsupported, match="already used"):
        as_python(Order({"tea": 2, "jam": 1}, {"a", "b"}, Decimal("9.90"), {"x": 1, "y": 2}))


def test_one_spelling_of_a_key_creates_actors_and_stored_ones_stay_reachable(cluster, tmp_path):
    assert cluster.odeon("ask", "py.seat/17", "Count") == 17
    assert all("is rejected" in cluster.run("ask", f"py.seat/{key}", "Count").stderr for key in ("017", "+17"))
    assert cluster.odeon("ask", "py.day/2024-02-29", "Count") == 1
    assert 'Write it as "2024-02-29"' in cluster.run("ask", "py.day/20240229", "Count").stderr
    assert "py.day/20240229" not in cluster.run("names").stdout

    lines = map(json.loads, cluster.run("state", "export", "-").stdout.splitlines())
    line = next(line for line in lines if line["name"] == "py.day/2024-02-29")
    (tmp_path / "export").write_text(json.dumps(line | {"name": "py.day/20240229"}))
    cluster.odeon("state", "import", "--partial", tmp_path / "export")
    assert cluster.odeon("ask", "py.day/20240229", "Count") == 2


@pytest.mark.parametrize(("key", "cause"), [("1" * 600, "longer than 512 bytes"), ("1\n", "control character")])
async def test_the_test_kit_refuses_a_key_that_a_cluster_refuses(system, key, cause):
    with pytest.raises(odeon.Error, match=cause):
        await system.named(Seat, key).ask(Count())


if __name__ == "__main__":
    odeon.run(Day, Seat, processes=1)

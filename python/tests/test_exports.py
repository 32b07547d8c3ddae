"""Exports, imports and JSON messages under a real agent. This file is also their worker."""

import json
import sys
from dataclasses import dataclass, field
from typing import Annotated

import pytest

import odeon
from hosts import dev_cluster


@dataclass
class Price:
    cents: Annotated[int, odeon.Was("amount")] = 0


class Put(odeon.Message[None]):
    text: str


class Get(odeon.Message[str]): ...


class Share(odeon.Message[None]): ...


class Append(odeon.Message[str]): ...


class Pay(odeon.Message[int]):
    price: Annotated[Price, odeon.Was("cost")]


class Document(odeon.Actor, name="py.document", durable="always"):
    body: odeon.Json = None
    price: Annotated[Price, odeon.Was("cost")] = field(default_factory=Price)

    def put(self, put: Put):
        self.body = json.loads(put.text)

    def get(self, _: Get):
        return json.dumps(self.body)

    def share(self, _: Share):
        items = [(1,)]
        self.body = [items, items]

    def append(self, _: Append):
        self.body[0].append(2)
        return repr(self.body)

    def pay(self, pay: Pay):
        self.price.cents += pay.price.cents
        return self.price.cents


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        yield cluster


def exported(cluster, key):
    lines = map(json.loads, cluster.run("state", "export", "-").stdout.splitlines())
    return next(line for line in lines if line["name"] == f"py.document/{key}")


def import_as(cluster, key, line, folder):
    (folder / "export").write_text(json.dumps(line | {"name": f"py.document/{key}"}))
    cluster.odeon("state", "import", "--partial", folder / "export")
    return cluster.system.named(Document, key).blocking


TEXTS = {
    "deep": "[" * 126 + "]" * 126,
    "order": '{"b": 1, "a": 2}',
    "large": str(10**30 + 1),
    "bytes": '{"bytes": "0131"}',
}


@pytest.mark.parametrize("key", TEXTS)
def test_an_import_restores_what_was_exported_or_edited(cluster, tmp_path, key):
    cluster.system.named(Document, key).blocking.ask(Put(TEXTS[key]))
    line = exported(cluster, key)
    assert import_as(cluster, f"{key}-copy", line, tmp_path).ask(Get()) == TEXTS[key]
    line["fields"]["body"] = 7
    assert import_as(cluster, f"{key}-edited", line, tmp_path).ask(Get()) == "7"


def test_an_import_keeps_the_objects_unless_their_values_are_edited(cluster, tmp_path):
    cluster.system.named(Document, "shared").blocking.ask(Share())
    line = exported(cluster, "shared")
    assert [*line["fields"]] == ["body", "cost"]
    assert import_as(cluster, "shared-copy", line, tmp_path).ask(Append()) == "[[(1,), 2], [(1,), 2]]"
    line["fields"]["body"] = [[[1]], [[3]]]
    assert import_as(cluster, "shared-edited", line, tmp_path).ask(Append()) == "[[(1,), 2], [(3,)]]"
    line["shapes"]["#objects"]["body"] = "ff"
    with pytest.raises(odeon.StartFailed, match="without the entry `#objects`"):
        import_as(cluster, "shared-damaged", line, tmp_path).ask(Append())


def test_every_line_of_an_export_without_a_count_is_a_state(cluster, tmp_path):
    cluster.system.named(Document, "counted").blocking.ask(Put("1"))
    count = cluster.odeon("state", "export", "--no-count", tmp_path / "export")["states"]
    assert len([json.loads(line)["name"] for line in (tmp_path / "export").read_text().splitlines()]) == count
    assert cluster.odeon("state", "import", "--replace", tmp_path / "export")["states"] == count


BOTH_NAMES = [
    {"cost": {"cents": 1}, "price": {"cents": 5}},
    {"price": {"cents": 5, "amount": 1}, "cost": None},
    {"cost": {"amount": 1, "cents": 5}},
]


@pytest.mark.parametrize(("key", "fields"), list(enumerate(BOTH_NAMES)))
def test_the_current_name_wins_in_a_message(cluster, key, fields):
    assert cluster.odeon("ask", f"py.document/paid-{key}", "Pay", json.dumps(fields)) == 5


@pytest.mark.parametrize(("key", "fields"), list(enumerate(BOTH_NAMES)))
def test_the_current_name_wins_in_an_import(cluster, tmp_path, key, fields):
    cluster.system.named(Document, "model").blocking.ask(Put("1"))
    line = exported(cluster, "model")
    line["fields"] |= fields
    assert import_as(cluster, f"both-{key}", line, tmp_path).ask(Pay(Price())) == 5


async def test_the_empty_key_is_listed(cluster):
    await cluster.system.named(Document, "").ask(Put("1"))
    assert "" in [key async for key in cluster.system.keys(Document)]


if __name__ == "__main__":
    odeon.run(Document, processes=1)

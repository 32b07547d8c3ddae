"""Exports, imports and JSON messages under a real agent. This file is also their worker."""

import json
import sys
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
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


class Calendar(odeon.Actor, name="py.calendar", durable=True):
    days: odeon.Table[int, date] = odeon.Table()

    def get(self, _: Get):
        self.days.insert(0, date(2024, 3, 4))
        return ""


class Invoice(odeon.Actor, name="py.invoice", durable=True):
    day: date = date(2024, 3, 4)
    price: Decimal = Decimal("9.90")

    def get(self, _: Get):
        return f"{self.day} {self.price}"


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
    with pytest.raises(AssertionError, match="without the entry `#objects`"):
        import_as(cluster, "shared-damaged", line, tmp_path)


@pytest.mark.parametrize(("field", "text"), [("day", "04.03.2024"), ("price", "9,90")])
def test_an_import_that_the_worker_cannot_load_replaces_nothing(cluster, tmp_path, field, text):
    invoice = cluster.system.named(Invoice, field).blocking
    before = invoice.ask(Get())
    lines = map(json.loads, cluster.run("state", "export", "-").stdout.splitlines())
    good = next(line for line in lines if line.get("name") == f"py.invoice/{field}")
    bad = good | {"fields": good["fields"] | {field: text}}
    (tmp_path / "export").write_text(f"{json.dumps(good | {'name': 'py.invoice/new'})}\n{json.dumps(bad)}")
    refused = cluster.run("state", "import", "--partial", "--replace", tmp_path / "export")
    assert refused.returncode != 0 and "line 2" in refused.stderr and field in refused.stderr.split(":", 4)[-1]
    assert invoice.ask(Get()) == before and cluster.run("state", "show", "py.invoice/new").returncode == 4


def test_an_import_refuses_a_nested_field_that_it_would_drop(cluster, tmp_path):
    cluster.system.named(Document, "nested").blocking.ask(Put("1"))
    line = exported(cluster, "nested")
    line["fields"]["cost"]["tax"] = 1
    with pytest.raises(AssertionError, match="has no field `tax`"):
        import_as(cluster, "nested-edited", line, tmp_path)


def test_an_import_with_a_row_that_the_worker_cannot_read_replaces_nothing(tmp_path):
    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        cluster.system.named(Calendar, "a").blocking.ask(Get())
        state, row, _ = map(json.loads, cluster.run("state", "export", "-").stdout.splitlines())
        (tmp_path / "export").write_text(f"{json.dumps(state)}\n{json.dumps(row | {'value': '04.03.2024'})}")
        refused = cluster.run("state", "import", "--partial", "--replace", tmp_path / "export")
        assert refused.returncode != 0 and "line 2" in refused.stderr and "is not a date" in refused.stderr
        assert cluster.odeon("state", "rows", "py.calendar/a")["rows"] == [{"key": 0, "value": "2024-03-04"}]
        (tmp_path / "export").write_text(json.dumps(state))
        assert "only the rows" in cluster.run("state", "import", "--partial", "--replace", tmp_path / "export").stderr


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
    odeon.run(Calendar, Document, Invoice, processes=1)

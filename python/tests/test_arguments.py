"""The arguments of a global name stay what they were at its creation, whichever build starts its actor."""

import tempfile
from pathlib import Path

import pytest

from test_new_code import Host

PROGRAM = """
import odeon, sys
from dataclasses import dataclass, field
from typing import Annotated
from uuid import UUID, uuid4
from pydantic import BaseModel, Field
version = sys.argv[2]
class Show(odeon.Message[str]): ...
@dataclass
class Quota:
    limit: odeon.u8 if version == "narrowed" else int = 10
    id: UUID = field(default_factory=uuid4)
class Plan(BaseModel):
    items: int = Field(10, alias="limit" if version == "alias" else "maxItems")
    id: UUID = Field(default_factory=uuid4)
@dataclass
class Row:
    text: str
    if version == "computed":
        id: UUID = field(default_factory=uuid4)
class Job(odeon.Actor, name="job", durable=True):
    rows: odeon.Table[int, Row] = odeon.Table()
    def __init__(self, quota: Quota, plan: Plan):
        self._shown = repr((quota, plan))
    def show(self, _: Show):
        self.rows.insert(0, Row(""))
        return self._shown
class Range(odeon.Actor, name="range"):
    if version == "swapped":
        def __init__(self, high: int, low: int): ...
    else:
        def __init__(self, low: int, high: int): ...
class Cart(odeon.Actor, name="cart", durable=True):
    visits: int = 0
    if version == "keyed":
        def __init__(self, owner: str): ...
    def show(self, _: Show):
        self.visits += 1
        return str(self.visits)
odeon.run(Job, Range, Cart, processes=1)
"""
ARGUMENTS = '[{"limit": 500}, {"maxItems": 500}]'


@pytest.fixture
def host():
    with tempfile.TemporaryDirectory() as folder:
        host = Host(folder, "python")
        Path(host.program).write_text(PROGRAM)
        yield host


def test_json_arguments_are_read_once(host):
    with host.agent("first"):
        assert [host.odeon("create", "job", ARGUMENTS, "--name", name).returncode for name in "ab"] == [0, 0]
        first, second = (host.odeon("ask", name, "Show").stdout for name in "ab")
        assert first.count("=500") == 2 and first.split("UUID")[1] != second.split("UUID")[1]
        for misspelled in ('[{"limt": 500}, {}]', '[{}, {"maxItem": 500}]'):
            for name in ([], ["--name", "c"]):
                assert "misspelling" in host.odeon("create", "job", misspelled, *name).stderr
    with host.agent("alias"):
        assert host.odeon("ask", "a", "Show").stdout == first


@pytest.mark.parametrize(
    ("version", "words"), [("narrowed", "500"), ("swapped", "parameter `low`"), ("computed", "field `rows.id`")]
)
def test_a_build_that_would_misread_arguments_or_invent_values_is_refused(host, version, words):
    with host.agent("first"):
        host.odeon("create", "job", ARGUMENTS, "--name", "a")
        host.odeon("ask", "a", "Show")
        host.odeon("create", "range", "[1, 100]", "--name", "b")
    with host.agent(version) as is_ready:
        assert not is_ready and words in host.odeon("health").stderr


def test_a_type_may_begin_to_take_its_key(host):
    for version, visits in [("first", '"1"'), ("keyed", '"2"')]:
        with host.agent(version):
            assert host.odeon("ask", "cart/ann", "Show").stdout.strip() == visits

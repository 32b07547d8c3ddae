"""A deploy checks stored values against the Python types that have the schema of a string or a list."""

import json
import subprocess
import sys

from hosts import ENVIRONMENT, dev_cluster

PROGRAM = """
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from uuid import UUID, uuid4
import odeon

Money, Day, Tags, LIMIT = {}

@dataclass
class Line:
    due: Day | None

class Charge(odeon.Message[None]):
    amount: Money

class Set(odeon.Message[None]):
    price: Money = Money("1.50")
    due: Day | None = None
    tags: list[str] = field(default_factory=list)
    steps: dict[Money, int] = field(default_factory=dict)
    charge: Money = Money("2")

class Show(odeon.Message[str]): ...

class Shop(odeon.Actor, name="shop", durable="always"):
    id: UUID = field(default_factory=uuid4)
    limit: int = LIMIT
    price: Money = Money("0")
    lines: list[Line] = []
    tags: Tags[str] = Tags()
    steps: dict[Money, int] = dict()

    def set(self, to: Set):
        self.price, self.lines, self.tags, self.steps = to.price, [Line(None), Line(to.due)], Tags(to.tags), to.steps
        self.ctx.remind("charge", "1h", Charge(to.charge))

    def charge(self, _: Charge): ...

    def show(self, _: Show):
        return repr((self.price, self.lines[1].due, self.limit))

odeon.run(Shop, processes=1)
"""

BAD = [
    ({"price": "1,50"}, 'field `price`: "1,50" is not a decimal'),
    ({"due": "2023-02-29"}, 'field `lines.due`: "2023-02-29" is not a date'),
    ({"tags": ["a", "b", "a"]}, "field `tags`: two items are equal"),
    ({"steps": {"1.0": 1, "1.00": 2}}, "field `steps`: two keys are equal"),
    ({"charge": ""}, 'field `amount`: "" is not a decimal'),
]
GOOD = {"due": "2024-02-29", "tags": ["a", "b"], "steps": {"1": 1, "10": 1}}


def test_a_deploy_names_the_values_that_would_not_load_and_the_changed_defaults(tmp_path):
    def deploy(types):
        (tmp_path / "app.py").write_text(PROGRAM.format(types))
        done = cluster.run("deploy", "shop", tmp_path / "app.py")
        return done.returncode, " ".join((done.stdout + done.stderr).split())

    with dev_cluster() as cluster:
        code, plan = deploy("str, str, list, 10")
        assert code == 0, plan
        cluster.odeon("ask", "shop/good", "Set", json.dumps(GOOD))
        for key, (values, _) in enumerate(BAD):
            cluster.odeon("ask", f"shop/{key}", "Set", json.dumps(values))
            cluster.odeon("stop", f"shop/{key}")
        code, plan = deploy("Decimal, date, set, 20")
        assert code == 1 and "shop/good" not in plan, plan
        for key, (_, why) in enumerate(BAD):
            assert f"shop/{key} ({why})" in plan
            cluster.odeon("ask", f"shop/{key}", "Set", json.dumps(GOOD))
        code, plan = deploy("Decimal, date, set, 20")
        assert code == 0 and "field `price` changes from string to decimal" in plan, plan
        assert "the default of field `limit` changes from 10 to 20" in plan and plan.count("the default of") == 1
        assert cluster.odeon("ask", "shop/0", "Show") == "(Decimal('1.50'), datetime.date(2024, 2, 29), 10)"


def test_a_program_that_starts_without_a_deploy_is_refused_too(tmp_path):
    def run(types, script):
        program = PROGRAM.format(types).replace("processes=1", "serve=serve")
        (tmp_path / "app.py").write_text(f"async def serve(system): {script}\n{program}")
        variables = {**ENVIRONMENT, "ODEON_DATA": str(tmp_path)}
        command = [sys.executable, tmp_path / "app.py"]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60)

    run("str, str, list, 10", "await system.named(Shop, 'ann').ask(Set(price='1,50'))")
    refused = run("Decimal, str, list, 10", "pass")
    assert refused.returncode == 1 and f"shop/ann ({BAD[0][1]})" in refused.stderr


RESTRICTED = """
from typing import Literal
import numpy, numpy.typing, odeon

class Set(odeon.Message[None]):
    level: int
    dtype: str

class Model(odeon.Actor, name="model", durable="always"):
    level: Literal[{}] = 1
    layers: list[numpy.typing.NDArray[numpy.{}]] = []

    def set(self, to: Set):
        self.level, self.layers = to.level, [numpy.zeros(2, to.dtype)]

odeon.run(Model, processes=1)
"""


def test_a_deploy_checks_a_narrowed_literal_and_dtype(tmp_path):
    def deploy(*types):
        (tmp_path / "app.py").write_text(RESTRICTED.format(*types))
        return cluster.run("deploy", "model", tmp_path / "app.py")

    with dev_cluster() as cluster:
        assert deploy("1, -2, 12", "floating").returncode == 0
        for key, level, dtype in [("good", -2, ">f4"), ("level", 12, "f4"), ("dtype", 1, "f8")]:
            cluster.odeon("ask", f"model/{key}", "Set", json.dumps({"level": level, "dtype": dtype}))
        refusal = " ".join(deploy("1, -2", "float32").stderr.split())
        assert "model/level (field `level`: 12 is not a value in {-2, 1})" in refusal
        assert "model/dtype (field `layers`: f8 is not a dtype in {f4})" in refusal
        for key in ("level", "dtype"):
            cluster.odeon("ask", f"model/{key}", "Set", '{"level": 1, "dtype": "f4"}')
        assert deploy("1, -2", "float32").returncode == 0

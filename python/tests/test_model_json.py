"""An HTTP client gets exactly the JSON of pydantic. This file is also the worker."""

import dataclasses
import enum
import json
import random
import sys
import time
import types
from datetime import date, timedelta
from typing import Annotated, Literal

import httpx
import pydantic
import pytest
from pydantic import AfterValidator, BaseModel, Discriminator, Field, PlainSerializer, SecretStr, Tag

import odeon
from hosts import dev_cluster


class Colour(enum.Enum):
    RED = 1
    BLUE = "b"


class Login(BaseModel):
    password: str

    @pydantic.model_validator(mode="after")
    def hash_password(self):
        self.password = f"hash({self.password})"
        return self


@dataclasses.dataclass
class Pieces:
    count: pydantic.PositiveInt


class Credit(BaseModel):
    cents: int


class Debit(BaseModel):
    cents: int


def by_sign(value):
    cents = value.get("cents") if isinstance(value, dict) else getattr(value, "cents", None)
    return "debit" if isinstance(cents, int) and cents < 0 else "credit"


class Cat(BaseModel):
    kind: Literal["cat"]


class Dog(BaseModel):
    kind: Literal["dog"]
    tricks: int = 0


Booking = Annotated[Annotated[Credit, Tag("credit")] | Annotated[Debit, Tag("debit")], Discriminator(by_sign)]
# Each hint, with JSON that it may or may not accept. The first one is valid.
HINTS = [
    (Annotated[int, Field(gt=0)], [1, "2", 2.0, 0, 1.5]),
    (Annotated[str, AfterValidator(lambda text: text + "!")], ["a", "", 1]),
    (Annotated[int, PlainSerializer(hex)], [255, "x"]),
    (SecretStr, ["hush", None]),
    (timedelta, ["PT5S", 90, {"secs": 5, "nanos": 0}]),
    (date, ["2024-03-04", "04.03.2024"]),
    (Colour, [1, "b", "RED"]),
    (bytes, ["abc", [1, 2]]),
    (Login, [{"password": "a"}, {}]),
    (list[Login], [[{"password": "a"}], [], [1]]),
    (Pieces, [{"count": 5}, {"count": -5}]),
    (Booking, [{"cents": -5}, {"cents": 5}, {"cents": "x"}]),
    (Annotated[Cat | Dog, Field(discriminator="kind")], [{"kind": "dog"}, {"kind": "cat"}, {}]),
    (int | str | None, [None, 1, "1", 1.5]),
    (dict[int, float], [{"1": 2}, {"a": 2}]),
]
SEEDS = range(40)


def generated(seed):
    """Returns a message class, and the inputs of each of its keys."""
    chance, body, inputs = random.Random(seed), {"__annotations__": {}, "__module__": __name__}, {}
    for index, (hint, values) in enumerate(chance.sample(HINTS, 3)):
        options = chance.choice([{}, {"alias": f"other{index}"}, {"exclude": True}])
        if chance.random() < 0.4:
            options["default"] = pydantic.TypeAdapter(hint).validate_python(values[0])
        body["__annotations__"][f"field{index}"], body[f"field{index}"] = hint, Field(**options)
        inputs[options.get("alias", f"field{index}")] = values
    return type(BaseModel)(f"Model{seed}", (BaseModel,), body), inputs


def echo(seed):
    model = generated(seed)[0]
    bases = (model, odeon.Message[model])
    message = types.new_class(f"Echo{seed}", bases, exec_body=lambda body: body.update(__module__=__name__))

    def handle(self, given: message):
        return model.model_construct(given.model_fields_set, **vars(given))

    return handle


class Order(BaseModel, odeon.Message[int]):
    quantity: int = 1


class Plain(odeon.Message[str]):
    booking: Booking
    ratio: float = 1


class Account(BaseModel, odeon.Message[None]):
    pin: SecretStr
    note: str = Field("", exclude=True)
    friend: odeon.Ref | None = None


class Ratio(odeon.Message[list[float]]): ...


class Refuse(odeon.Message[None], raises=KeyError):
    saves: bool = False


class Stall(odeon.Actor, name="py.stall"):
    def __init__(self, order: Order):
        assert order.quantity, "the order is empty"

    def refuse(self, _: Refuse):
        raise KeyError("seat")


class Slow(BaseModel, odeon.Message[None], json_schema_extra=lambda _: time.sleep(1)):
    count: int = Field(alias="n")


class Stuck(BaseModel, odeon.Message[None], json_schema_extra=lambda _: time.sleep(5)): ...


class SlowSchema(odeon.Actor, name="py.slow_schema"):
    def slow(self, _: Slow): ...


class StuckSchema(odeon.Actor, name="py.stuck_schema"):
    def stuck(self, _: Stuck): ...


class Member(BaseModel):
    pin: SecretStr
    note: str = Field(exclude=True)


class Desk(odeon.Actor, name="py.desk", durable=True):
    members: list[Member] = []
    rows: odeon.Table[int, Member] = odeon.Table()
    vars().update({f"echo{seed}": echo(seed) for seed in SEEDS})

    def order(self, order: Order):
        return order.quantity

    def plain(self, plain: Plain):
        return repr(plain.booking)

    async def account(self, account: Account):
        self.members = [Member(pin=account.pin, note=account.note)]
        self.rows.insert(1, self.members[0])
        self.ctx.system.topic(Account, "accounts").publish(account)

    def ratio(self, _: Ratio):
        return [float("inf"), float("nan")]

    async def refuse(self, refuse: Refuse):
        if refuse.saves:
            await self.ctx.save()
        raise KeyError("seat")


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def client(cluster):
    with httpx.Client(base_url=f"{cluster.hosts[0]['http']}/v1", trust_env=False, timeout=30) as client:
        yield client


def ask(client, message, body, **query):
    return client.post(f"ask/py.desk/a/{message}", json=body, params=query)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_ask_accepts_refuses_and_returns_what_pydantic_does(client, seed):
    (model, inputs), chance = generated(seed), random.Random(seed)
    for _ in range(30):
        body = {key: chance.choice([values[0], *values]) for key, values in inputs.items() if chance.random() < 0.9}
        reply = ask(client, f"Echo{seed}", body)
        try:
            expected = model.model_validate_json(json.dumps(body)).model_dump_json()
        except pydantic.ValidationError:
            assert reply.status_code == 422, body
        else:
            assert reply.text == expected, body


def test_the_schema_of_a_message_is_that_of_pydantic(client):
    messages = {one["name"].split(".")[-1]: one for one in client.get("types/py.desk").json()["messages"]}
    for seed in SEEDS:
        message, model = messages[f"Echo{seed}"], generated(seed)[0]
        assert {*message["schema"]["properties"]} == {*model.model_json_schema()["properties"]}
        assert ask(client, f"Echo{seed}", message["example"]).status_code == 200, message
    assert "$ref" not in json.dumps(messages) and "oneOf" in messages["Plain"]["schema"]["properties"]["booking"]


def test_a_slow_worker_gives_its_own_schema_or_none(client):
    assert [*client.get("types/py.slow_schema").json()["messages"][0]["schema"]["properties"]] == ["n"]
    assert "did not describe its types in time" in client.get("types/py.stuck_schema").json()["error"]["message"]


def test_a_union_of_models_within_a_dataclass_follows_its_discriminator(client):
    assert ask(client, "Plain", {"booking": {"cents": -5}}).json() == "Debit(cents=-5)"


@pytest.mark.parametrize("headers", [{}, {"Idempotency-Key": "key"}])
@pytest.mark.parametrize(("message", "body"), [("Order", {"qty": 12}), ("Plain", {"booking": {"cents": 1}, "rato": 2})])
def test_a_misspelled_field_is_refused(client, message, body, headers):
    def status(**query):
        return client.post(f"ask/py.desk/{message}/{message}", json=body, params=query, headers=headers).status_code

    assert (status(), status(strict="false")) == (422, 200)
    assert ask(client, "Order", {"quantity": 12, "extra": 1}).json() == 12


def test_a_topic_and_inspect_show_no_secret(cluster, client):
    with client.stream("GET", "topics/accounts") as events:
        lines = events.iter_lines()
        next(line for line in lines if "subscribed" in line)
        assert ask(client, "Account", {"pin": "hush", "note": "hush", "friend": "odeon:name/a"}).status_code == 200
        event = next(line for line in lines if "pin" in line)
    assert "hush" not in event and "odeon:name/a" in event
    member = {"pin": "**********"}
    assert client.get("actors/py.desk/a").json()["state"]["members"] == [member]
    assert cluster.odeon("state", "show", "py.desk/a")["members"] == [member]
    assert cluster.odeon("state", "rows", "py.desk/a")["rows"] == [{"key": 1, "value": member}]
    assert cluster.run("state", "export", "-").stdout.count("hush") == 4


def test_infinity_and_a_declared_exception_are_distinct_values(client):
    assert ask(client, "Ratio", {}).json() == ["inf", "NaN"]
    error = ask(client, "Refuse", {}).json()["error"]
    assert (error["class"], error["data"]["args"]) == ("KeyError", ["seat"]) and "raised" not in error["message"]


def test_a_declared_exception_tells_whether_its_handler_was_undone(cluster, client):
    assert not ask(client, "Refuse", {}).json()["error"]["may_have_run"]
    assert ask(client, "Refuse", {"saves": True}).json()["error"]["may_have_run"]
    cluster.odeon("create", "py.stall", "{}", "--name", "stall")
    assert client.post("ask/stall/Refuse", json={}).json()["error"]["may_have_run"]


@pytest.mark.parametrize("name", [[], ["--name", "empty"]])
def test_create_fails_if_its_actor_does_not_start(cluster, name):
    for arguments, cause in [('{"quantity": "many"}', "valid integer"), ('{"quantity": 0}', "the order is empty")]:
        refused = cluster.run("create", "py.stall", arguments, *name)
        assert refused.returncode == 1 and cause in refused.stderr
    assert cluster.run("create", "py.stall", "{}", *name).returncode == 0


def test_the_schema_of_arguments_is_that_of_pydantic(client):
    assert client.get("types/py.stall").json()["args"] == Order.model_json_schema()


if __name__ == "__main__":
    odeon.run(Desk, Stall, SlowSchema, StuckSchema, processes=1)

"""What an `@odeon.upgrades` method does to the fields that it does not set."""

import re
from dataclasses import asdict, dataclass, field, replace
from typing import Annotated, NamedTuple, TypedDict
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, Field

import odeon
from scripted import Scripted, call


class First(Scripted, name="account", durable="always"):
    cents: int = 0
    email: str = ""


@dataclass
class Old:
    notes: list[str]
    cents: int
    email: str


@dataclass(frozen=True, slots=True)
class FrozenOld:
    notes: list[str]
    cents: int
    email: str


OldTuple = NamedTuple("OldTuple", Old.__annotations__.items())
OldDict = TypedDict("OldDict", Old.__annotations__)


def second(script, earlier=Old, cents_hint=int, purge="email"):
    class Account(Scripted, name="account", durable="always", purge=purge):
        cents: cents_hint = 0
        emails: list[str] = []

        @odeon.upgrades
        def from_first(self, old: earlier):
            return script(self, old)

    return Account


async def run(folder, version, script):
    async with odeon.local(states=folder) as system:
        return await system.named(version, 1).ask(call(script))


async def upgraded(folder, version, script):
    await run(folder, First, lambda actor: vars(actor).update(notes=["n"], cents=500, email="a"))
    result = await run(folder, version, script)
    assert await run(folder, version, script) == result
    return result


async def lost_fields(folder, version):
    """Returns the fields for which an upgrade is refused."""
    with pytest.raises(odeon.StartFailed) as refusal:
        await run(folder, version, lambda _: None)
    return re.findall(r'add `purge="(.*?)"`', str(refusal.value))


async def refused(folder, version):
    await run(folder, First, lambda actor: vars(actor).update(notes=["n"], cents=500, email="a"))
    fields = await lost_fields(folder, version)
    assert await run(folder, First, lambda actor: [actor.notes, actor.cents, actor.email]) == [["n"], 500, "a"]
    return fields


@pytest.mark.parametrize(
    ("version", "cents"),
    [
        (second(lambda new, old: new.emails.append(old.email)), 500),
        (second(lambda new, old: new.notes.extend(old.notes)), 500),
        (second(lambda new, old: new.notes.extend(old.notes), FrozenOld), 500),
        (second(lambda new, old: new.notes.extend(old[0]), OldTuple), 500),
        (second(lambda new, old: new.notes.extend(old["notes"]), OldDict), 500),
        (second(lambda new, old: print(old)), 500),
        (second(lambda new, old: setattr(new, "cents", old.cents * 2)), 1000),
        (second(lambda new, old: setattr(new, "cents", 0)), 0),
        (second(lambda new, old: setattr(new, "cents", new.cents + 1)), None),
        (second(lambda new, old: old.cents), None),
        (second(lambda new, old: old.get("cents"), OldDict), None),
        (second(lambda new, old: new.notes.extend(vars(old)["notes"])), None),
        (second(lambda new, old: new.notes.extend({**old}["notes"]), OldDict), None),
        (second(lambda new, old: new.notes.extend(old._asdict()["notes"]), OldTuple), None),
        (second(lambda new, old: None, cents_hint=float), None),
        (second(lambda new, old: old.cents, purge=["email", "cents"]), 0),
        (second(lambda new, old: None, cents_hint=float, purge=["email", "cents"]), 0),
    ],
)
async def test_a_field_is_copied_or_set_or_purged_or_the_upgrade_is_refused(tmp_path, version, cents):
    if cents is None:
        assert await refused(tmp_path, version) == ["cents"]
    else:
        assert await upgraded(tmp_path, version, lambda actor: [actor.notes, actor.cents]) == [["n"], cents]
    assert "__setattr__" not in vars(version) and "__getattribute__" not in vars(Old)


@dataclass(frozen=True)
class Wallet:
    balance: Annotated[int, odeon.Was("cents")] = 0
    emails: list[str] = field(default_factory=list)


@pytest.mark.parametrize("build", [lambda _, **fields: Wallet(**fields), replace])
async def test_a_renamed_field_is_copied_into_a_state_that_the_upgrade_has_replaced(tmp_path, build):
    class Account(Scripted, name="account", durable="always", state="wallet", purge="notes"):
        wallet: Wallet = Wallet(balance=10)

        @odeon.upgrades
        def from_first(self, old: Old):
            self.wallet = build(self.wallet, emails=[old.email])

    assert await upgraded(tmp_path, Account, lambda actor: asdict(actor.wallet)) == {"balance": 500, "emails": ["a"]}


async def test_an_upgrade_that_raises_leaves_the_stored_state_alone(tmp_path):
    with pytest.raises(odeon.StartFailed, match="ZeroDivisionError"):
        await upgraded(tmp_path, second(lambda new, old: 1 / 0), lambda _: None)
    corrected = second(lambda new, old: new.emails.append(old.email))
    assert await run(tmp_path, corrected, lambda actor: [actor.cents, actor.emails]) == [500, ["a"]]


async def test_an_edited_default_and_a_forgotten_field_are_refused(tmp_path):
    version = second(lambda new, old: new.notes.append("migrated"), purge=())
    assert await refused(tmp_path, version) == ["email", "notes"]


async def test_an_upgrade_that_returns_its_result_leaves_the_stored_state_alone(tmp_path):
    with pytest.raises(odeon.StartFailed, match="Set the attributes of `self`"):
        await upgraded(tmp_path, second(lambda new, old: type(new)()), lambda _: None)
    assert await run(tmp_path, First, lambda actor: actor.cents) == 500


async def test_a_default_within_a_rebuilt_object_is_refused(tmp_path):
    @dataclass
    class Profile:
        cents: int = 0
        email: str = ""

    @dataclass
    class Before:
        id: UUID = field(default_factory=uuid4)
        profile: Profile = field(default_factory=Profile)
        others: dict[str, list[Profile]] | None = None

    @dataclass
    class After:
        id: UUID = field(default_factory=uuid4)
        profile: Wallet = field(default_factory=Wallet)
        others: dict[str, list[Wallet]] | None = None

    class Earlier(Scripted, name="account", durable="always", state="kept"):
        kept: Before = Before(profile=Profile(500, "a"), others={"b": [Profile(0), Profile(2)]})

    class Account(Scripted, name="account", durable="always", state="kept"):
        kept: After = After()

        @odeon.upgrades
        def from_first(self, old: Before):
            self.kept = After(profile=Wallet(emails=[old.profile.email]))
            self.kept.others = {key: [Wallet() for _ in items] for key, items in old.others.items()}

    await run(tmp_path, Earlier, lambda _: None)
    assert {*await lost_fields(tmp_path, Account)} >= {"id", "profile.balance", "others.balance"}


async def test_an_upgrade_that_reads_a_field_and_sets_nothing_is_refused(tmp_path):
    assert await refused(tmp_path, second(lambda new, old: [old.email], purge=())) == ["email"]


async def test_an_upgrade_that_needs_a_started_actor_is_not_refused(tmp_path):
    class Account(Scripted, name="account", durable="always", purge="email"):
        cents: int
        owner: str = ""

        def __init__(self, key: str):
            self.cents, self._key = 0, key

        @odeon.upgrades
        def from_first(self, old: Old):
            self.owner = self._key + self.ctx.global_name

    assert await upgraded(tmp_path, Account, lambda actor: [actor.cents, actor.owner]) == [500, "1account/1"]


async def test_each_stored_object_gets_its_own_computed_default(tmp_path):
    def version(item):
        class Cart(Scripted, name="cart", durable=True):
            items: list[item] = []

        return Cart

    @dataclass
    class Item:
        name: str

    @dataclass
    class Identified(Item):
        id: UUID = field(default_factory=uuid4)

    class Model(BaseModel):
        name: str
        id: UUID = Field(default_factory=uuid4)

    for item in Identified, Model:
        folder = tmp_path / item.__name__
        await run(folder, version(Item), lambda cart: cart.items.extend([Item("a"), Item("b")]))
        ids = [await run(folder, version(item), lambda cart: [str(one.id) for one in cart.items]) for _ in range(2)]
        assert ids[0] == ids[1] and len({*ids[0]}) == 2

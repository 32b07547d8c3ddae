"""What an `@odeon.upgrades` method does to the fields that it does not set."""

from dataclasses import asdict, dataclass, field, replace
from typing import Annotated, NamedTuple, TypedDict
from uuid import UUID, uuid4

import pytest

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


@pytest.mark.parametrize(
    ("version", "cents", "reported"),
    [
        (second(lambda new, old: new.emails.append(old.email)), 500, False),
        (second(lambda new, old: new.notes.extend(old.notes)), 500, False),
        (second(lambda new, old: new.notes.extend(old.notes), FrozenOld), 500, False),
        (second(lambda new, old: new.notes.extend(old[0]), OldTuple), 500, False),
        (second(lambda new, old: new.notes.extend(old["notes"]), OldDict), 500, False),
        (second(lambda new, old: print(old)), 500, False),
        (second(lambda new, old: setattr(new, "cents", old.cents * 2)), 1000, False),
        (second(lambda new, old: setattr(new, "cents", 0)), 0, False),
        (second(lambda new, old: setattr(new, "cents", new.cents + 1)), 1, True),
        (second(lambda new, old: old.cents), 0, True),
        (second(lambda new, old: old.get("cents"), OldDict), 0, True),
        (second(lambda new, old: new.notes.extend(vars(old)["notes"])), 0, True),
        (second(lambda new, old: new.notes.extend({**old}["notes"]), OldDict), 0, True),
        (second(lambda new, old: new.notes.extend(old._asdict()["notes"]), OldTuple), 0, True),
        (second(lambda new, old: None, cents_hint=float), 0, True),
    ],
)
async def test_a_field_is_copied_or_set_or_reported(tmp_path, caplog, version, cents, reported):
    assert await upgraded(tmp_path, version, lambda actor: [actor.notes, actor.cents]) == [["n"], cents]
    assert [text.split(": ")[1] for text in caplog.messages if "`from_first`" in text] == ["Account.cents"] * reported
    assert "__setattr__" not in vars(version) and "__getattribute__" not in vars(Old)


@dataclass(frozen=True)
class Wallet:
    balance: Annotated[int, odeon.Was("cents")] = 0
    emails: list[str] = field(default_factory=list)


@pytest.mark.parametrize("build", [lambda _, **fields: Wallet(**fields), replace])
async def test_a_renamed_field_is_copied_into_a_state_that_the_upgrade_has_replaced(tmp_path, build):
    class Account(Scripted, name="account", durable="always", state="wallet"):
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


async def test_an_edited_default_and_a_forgotten_field_are_reported(tmp_path, caplog):
    await upgraded(tmp_path, second(lambda new, old: new.notes.append("migrated"), purge=()), lambda _: None)
    assert [text.split(": ")[1] for text in caplog.messages if "`from_first`" in text] == [
        "Account.email",
        "Account.notes",
    ]


async def test_an_upgrade_that_returns_its_result_leaves_the_stored_state_alone(tmp_path):
    with pytest.raises(odeon.StartFailed, match="Set the attributes of `self`"):
        await upgraded(tmp_path, second(lambda new, old: type(new)()), lambda _: None)
    assert await run(tmp_path, First, lambda actor: actor.cents) == 500


async def test_a_default_within_a_rebuilt_object_is_reported(tmp_path, caplog):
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

    for version in Earlier, Account:
        await run(tmp_path, version, lambda _: None)
    paths = [text.split(": ")[1] for text in caplog.messages if "`from_first`" in text]
    assert paths == ["Account.kept.id", "Account.kept.profile.balance", "Account.kept.others.balance"]


async def test_an_upgrade_that_reads_a_field_and_sets_nothing_is_reported(tmp_path, caplog):
    await upgraded(tmp_path, second(lambda new, old: [old.email], purge=()), lambda _: None)
    assert [text.split(": ")[1] for text in caplog.messages if "`from_first`" in text] == ["Account.email"]

"""The Python twin of `probe account VERSION [CENTS]`. With an amount, it pays that to `ann` and prints the balance."""

import enum
import os
import sys
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

import odeon
from odeon import u32, u64


class Pay(odeon.Message[u64], name="probe.Pay"):
    cents: u64


class Move(odeon.Message[None]):
    street: str


class Crash(odeon.Message[None]): ...


@dataclass
class First:
    cents: u32 = 0


@dataclass(frozen=True)
class City:
    city: str = ""


@dataclass(frozen=True)
class Town:
    town: str = ""


@dataclass(frozen=True)
class Address:
    city: str = ""
    street: str = ""


@dataclass(frozen=True)
class Listed:
    limits: tuple[str, ...] = ("none", "none")


@dataclass(frozen=True)
class Distinct:
    limits: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Parsed:
    limits: tuple[Decimal, ...] = ()


Kind, MoreKinds = enum.Enum("Kind", "Private"), enum.Enum("MoreKinds", "Private Business")
CENTS = {"cents": (u32, 0)}
VERSION, *AMOUNT = sys.argv[2:]
FIELDS = {
    "first": CENTS,
    "wide": {"cents": (u64, 0)},
    "renamed": {"balance": (u32, 0)},
    "declared": {"balance": (Annotated[u32, odeon.Was("cents")], 0)},
    "euros": {"euros": (u32, 0)},
    "kind": {**CENTS, "kind": (Kind, Kind.Private)},
    "more_kinds": {**CENTS, "kind": (MoreKinds, MoreKinds.Private)},
    "notes": {**CENTS, "notes": (list[str], [])},
    "visits": {**CENTS, "visits": (u32, 0)},
    "counted": {**CENTS, "notes": (u32, 0)},
    "city": {**CENTS, "home": (City, City())},
    "town": {**CENTS, "home": (Town, Town())},
    "address": {**CENTS, "home": (Address, Address())},
    "purging": {**CENTS, "home": (City, City())},
    "crashing": {**CENTS, "home": (Address, Address())},
    "not_starting": {**CENTS, "home": (Address, Address())},
    "thirds": {"thirds": (u32, 0)},
    "omitting": {"euros": (u32, 0), **CENTS, "visits": (u32, 0)},
    "listed": {**CENTS, "card": (Listed, Listed())},
    "distinct": {**CENTS, "card": (Distinct, Distinct())},
    "restricted": {**CENTS, "card": (Parsed, Parsed())},
}[VERSION]


class Account(odeon.Actor, name="probe.account", durable="always", purge=["home.street"] * (VERSION == "purging")):
    __annotations__ = {name: hint for name, (hint, _) in FIELDS.items()}
    vars().update({name: default for name, (_, default) in FIELDS.items()})

    def pay(self, pay: Pay):
        field = next(iter(FIELDS))
        setattr(self, field, getattr(self, field) + pay.cents)
        return getattr(self, field)

    if VERSION == "not_starting":

        def started(self):
            raise RuntimeError("on purpose")

    if VERSION == "crashing":

        def move(self, move: Move):
            self.home = Address("Rome", move.street)

        def crash(self, _: Crash):
            os._exit(9)

    if VERSION == "thirds":

        @odeon.upgrades
        def divide(self, old: First):
            assert old.cents % 3 == 0, "`cents` cannot be divided"
            self.thirds = old.cents // 3

    if VERSION in ("euros", "omitting"):

        @odeon.upgrades
        def from_cents(self, old: First):
            self.euros = old.cents // 100


async def pay(system):
    print(await system.named(Account, "ann").ask(Pay(int(AMOUNT[0]))))


odeon.run(Account, processes=1, serve=pay if AMOUNT else None)

"""Mistakes in a class are reported with its name."""

import re
from dataclasses import dataclass

import pytest

import odeon
from odeon._definition import definition_of


class Ping(odeon.Message[None]):
    pass


@pytest.mark.parametrize(
    ("options", "body", "text"),
    [
        ("", "pass", " has no name"),
        ("name='a/b'", "pass", ": 'a/b' is not a valid name"),
        ("name='a', durabel=True", "pass", ": there is no option `durabel`"),
        ("name='a', durable='yes'", "pass", ": `durable` must be False or True or 'always'"),
        ("name='a', idle='1m'", "pass", ": `idle` needs `durable`"),
        ("name='a', durable=True, idle='soon'", "pass", ": 'soon' is not a duration"),
        ("name='a', durable=True, troupe=odeon.Troupe(2)", "pass", ": `troupe` cannot be combined"),
        ("name='a', troupe=odeon.Troupe(1, 2)", "pass", ": a troupe needs"),
        ("name='a', requires='gpu >='", "pass", ": "),
        ("name='a', durable=True", "def f(self, m: Ping): self.last = m", ".last would not be saved"),
        ("name='a', durable=True", "items = []", ".items would not be saved"),
        ("name='a', durable=True", "items: set", ".items: the type `set` cannot be sent or saved"),
        ("name='a', durable=True, state='x'", "pass", ".x is the state"),
        ("name='a'", "def f(self, m: Ping): ...\n def g(self, m: Ping): ...", ": `f` and `g` both handle"),
        ("name='a'", "def f(self, m: Ping, ctx): ...", ".f: a handler takes only its message"),
        ("name='a'", "def f(self, m: Ping): yield", ".f: a handler cannot `yield`"),
        ("name='a'", "def started(self, ctx): ...", ".started is a hook"),
        ("name='a'", "def __init__(self, key): ...", ".__init__(key): the parameter needs a type hint"),
    ],
)
def test_a_mistake_in_an_actor_class_is_explained(options, body, text):
    scope = dict(globals())
    with pytest.raises((TypeError, ValueError), match="^Cart" + re.escape(text)):
        exec(f"class Cart(odeon.Actor, {options}):\n {body}", scope)
        definition_of(scope["Cart"])


async def test_only_an_instance_of_a_message_class_can_be_sent(system):
    @dataclass
    class Twice(odeon.Message[None]):
        pass

    for message, advice in [("hello", "Derive it"), (Ping, "Send an instance"), (Twice(), "remove `@dataclass`")]:
        with pytest.raises(TypeError, match=advice):
            system.named("any", 1).try_tell(message)


@pytest.mark.parametrize(
    ("default", "error", "text"),
    [
        ({}, odeon.StartFailed, " has no value"),
        ({"items": None}, TypeError, ": expected dict"),
    ],
)
async def test_an_initial_state_that_would_not_survive_a_save_is_refused(system, default, error, text):
    class Base(odeon.Actor, durable=True):
        items: dict[str, int]

        def ping(self, _: Ping): ...

    with pytest.raises(error, match="Cart.items" + text):
        await system.named(type("Cart", (Base,), default, name="cart"), 1).ask(Ping())

"""The extension's own code for free-form JSON, enums and the keys of models gives the results of Python's."""

import enum
import json
import random
from typing import Any, Literal

import pydantic
import pytest

from odeon import _hints

SCALARS = [None, True, False, 0, -1, 2**63 - 1, 2**63, -(2**64), 10**30, "", "1.5", '"\\/\n\x00\x7f', "é\u2028🎭"]
SCALARS += [0.0, -0.0, 1.0, 0.1, 1e-4, 9.9e-5, 1e15, 1e16, 123456789.123456789, 5e-324, 1.7976931348623157e308]


def some_json(choose, depth):
    match choose.randrange(5 if depth else 3):
        case 0:
            return choose.uniform(-1, 1) * 10 ** choose.randrange(-6, 18)
        case 1 | 2:
            return choose.choice(SCALARS)
        case 3:
            return [some_json(choose, depth - 1) for _ in range(choose.randrange(3))]
    return {str(choose.choice(SCALARS)): some_json(choose, depth - 1) for _ in range(choose.randrange(3))}


def test_free_form_json_has_the_text_and_the_values_of_the_json_module():
    free_form, text = _hints.codec(Any, "test"), _hints.codec(str, "test")
    choose = random.Random(1)
    for value in [*SCALARS, *(some_json(choose, 3) for _ in range(2000))]:
        encoded = free_form.encode(value)
        assert text.decode(encoded) == json.dumps(value, ensure_ascii=False, separators=(",", ":"))
        assert repr(free_form.decode(encoded)) == repr(value)


@pytest.mark.parametrize("written", ["-0", "1E2", " 7 ", "1.0e400", '"\\ud83c\\udfad"', "100000000000000000000.5"])
def test_free_form_json_of_another_writer_is_read_like_the_json_module_reads_it(written):
    encoded = _hints.codec(str, "test").encode(written)
    assert repr(_hints.codec(Any, "test").decode(encoded)) == repr(json.loads(written))


def test_a_choice_is_found_by_its_value_too():
    level = enum.IntEnum("level", [f"level_{number}" for number in range(300)])
    levels, words = _hints.codec(level, "test"), _hints.codec(Literal["one", "two words"], "test")
    assert all(levels.decode(levels.encode(value)) is member for member in level for value in (member, int(member)))
    assert words.decode(words.encode(" ".join(["two", "words"]))) == "two words"
    for wrong in (0, "level_1", []):
        with pytest.raises(ValueError, match="is not one of"):
            levels.encode(wrong)


class Line(pydantic.BaseModel):
    sku: str = pydantic.Field(alias="SKU")
    details: dict[str, Any] = {}


class Order(pydantic.BaseModel):
    lines: list[Line] = []
    by_shop: dict[str, Line | None] = {}


@pytest.mark.parametrize(
    ("order", "is_known"),
    [
        ({"lines": [{"SKU": "a", "details": {"any": {"key": 1}}}], "by_shop": {"x": None, "y": {"SKU": "b"}}}, True),
        ({"line": []}, False),
        ({"lines": [{"SKU": "a"}, {"sku": "b"}]}, False),
        ({"by_shop": {"x": {"SKU": "a", "lines": []}}}, False),
    ],
)
def test_an_unknown_key_is_found_at_any_depth(order, is_known):
    assert _hints.codec(Order, "test").has_only_known_keys(json.dumps(order)) == is_known

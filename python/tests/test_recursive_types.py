"""Models that contain themselves, unions whose members share a class, and the histories of language models."""

import json
from typing import Annotated, Any, Literal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from openai.types.chat import ChatCompletionMessageParam
from pydantic import BaseModel
from pydantic_ai import Agent
from pydantic_ai.messages import ModelMessage
from typing_extensions import TypedDict

import odeon
from odeon import _hints


class Number(BaseModel):
    value: int


class Sum(BaseModel):
    terms: list["Sum | Negation | Number"]


class Negation(BaseModel):
    of: "Sum | Negation | Number"


class Folder(BaseModel):
    name: str = ""
    folders: list["Folder"] = []


class Text(TypedDict):
    kind: Literal["text"]
    text: str


class Image(TypedDict):
    kind: Literal["image"]
    text: str


class Chat(BaseModel):
    openai: list[ChatCompletionMessageParam] = []
    agent: list[ModelMessage] = []


class Keep(odeon.Message[Chat]):
    chat: Chat


class Descend(odeon.Message[str]): ...


class Archive(odeon.Actor, name="archive", durable=True):
    chat: Chat = Chat()
    current: Folder | None = None
    root: Folder = Folder()

    def keep(self, keep: Keep):
        before, self.chat = self.chat, keep.chat
        return before

    def descend(self, _: Descend):
        parent, self.current = self.current or self.root, Folder(name="new")
        parent.folders.append(self.current)
        return self.root.model_dump_json(exclude_defaults=True)


def copied(value, hint):
    codec = _hints.codec(hint, "value")
    return codec.decode(codec.encode(value))


TERMS = st.recursive(
    st.builds(Number, value=st.integers(-9, 9)),
    lambda terms: st.builds(Sum, terms=st.lists(terms, max_size=3)) | st.builds(Negation, of=terms),
)


@settings(deadline=None)
@given(TERMS)
def test_models_that_contain_each_other_arrive_and_have_the_json_of_pydantic(term):
    hint = Sum | Negation | Number
    assert copied(term, hint) == term
    assert odeon.to_json(term, hint).decode() == term.model_dump_json()
    assert odeon.from_json(hint, term.model_dump_json()) == term


def test_the_depth_is_not_limited_and_a_cycle_is_refused():
    root = leaf = Folder()
    for depth in range(5000):
        root = Folder(name=str(depth), folders=[root])
    copy = copied(root, Folder)
    for depth in reversed(range(5000)):
        assert copy.name == str(depth)
        [copy] = copy.folders
    leaf.folders.append(root)
    with pytest.raises(ValueError, match="`Folder` object contains itself"):
        copied(root, Folder)


async def test_a_node_that_is_also_in_another_field_stays_one_object(system):
    archive = system.named(Archive, "a")
    for _ in range(3):
        tree = await archive.ask(Descend())
        await system.crash(archive)
    assert tree.count("new") == 3


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (list[int] | list[str], ["a"]),
        (list[int] | list[str], [1]),
        (Text | Image, {"kind": "image", "text": "a"}),
        (Literal["a"] | Annotated[Literal["b"], "mark"], "b"),
        (int | Any, {"a": [1]}),
    ],
)
def test_a_value_is_the_first_member_of_a_union_that_accepts_it(hint, value):
    assert copied(value, hint) == value
    assert odeon.from_json(hint, json.dumps(value)) == value


def test_a_value_that_no_member_accepts_is_refused_with_each_cause():
    with pytest.raises(TypeError, match=r"expected Text \| Image, but got dict \(Text: kind: .*; Image: kind: "):
        copied({"kind": "video", "text": "a"}, Text | Image)


async def test_the_histories_of_openai_and_pydantic_ai_are_sent_and_saved(system):
    call = {"id": "1", "type": "function", "function": {"name": "stock", "arguments": "{}"}}
    openai = [
        {"role": "system", "content": "Be brief."},
        {"role": "user", "content": [{"type": "text", "text": "?"}, {"type": "image_url", "image_url": {"url": "u"}}]},
        {"role": "assistant", "content": None, "tool_calls": [call]},
        {"role": "tool", "content": "3", "tool_call_id": "1"},
    ]

    async def stock(item: int) -> dict:
        return {"shelves": [1, {"note": None}]}

    history = (await Agent("test", tools=[stock]).run("How many?")).all_messages()
    archive = system.named(Archive, "a")
    await archive.ask(Keep(Chat(openai=openai, agent=history)))
    await system.crash(archive)
    chat = await archive.ask(Keep(Chat()))
    assert chat.openai == openai and chat.agent == history
    assert odeon.from_json(Chat, odeon.to_json(chat)) == chat


def test_the_members_of_a_union_keep_their_names_if_they_change_places():
    def names(hint):
        return sorted(label.name for label in _hints.describe(hint, "value").labels)

    assert names(list[Text] | list[Image]) == names(list[Image] | list[Text]) == ["list[Image]", "list[Text]"]


def test_a_former_name_may_be_within_an_optional_hint():
    class Order(BaseModel):
        price: Annotated[int, odeon.Was("cents")] | None = None

    assert odeon.from_json(Order, '{"cents": 5}') == Order(price=5)

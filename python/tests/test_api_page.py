"""Generates docs/python-api.md from the docstrings. `UPDATE_DOCS=1` rewrites the page."""

import itertools
import os
import re
import textwrap

import griffe
import pytest

from hosts import ROOT

PAGE = ROOT / "docs/python-api.md"
INTRODUCTION = """\
# Python API

This page is generated from the docstrings of the package `odeon`. [Python](python.md) is the introduction."""

# The names of `odeon.__all__`, in the order of the page.
GROUPS = {
    "Declaring actors": "Message Actor reads upgrades Was Table Restart Troupe",
    "Running programs": "run local connect connect_remote asgi block detach",
    "Reaching actors": "System Ref Context ReplyTo Deferred Forwarded Timer",
    "Streams and topics": "Stream Topic Receiver Inbox Members",
    "Durable tasks": "Task task TaskFailed",
    "Notifications": "Returned ChildExited ExitCause Terminated BecameUnreachable BecameReachable Missed",
    "Values": "Duration Json ZonedDateTime from_json to_json u8 u16 u32 u64 u128 i8 i16 i32 i128 f32",
    "Exceptions": """Error ActorStopped Cycle Deadline Decode Fenced Full Handler HostLost NoHost NoQuorum NoSuchActor
        NoSuchType NotFound Permanent Protocol StartFailed TooBig Unbound Unreachable Unsupported WorkerLost""",
}
MODULES = ("testing", "bundle", "thespian")


def text_of(item, level):
    """Returns the docstring, with its headings below the given level."""
    assert item.docstring, f"{item.path} is public, so it needs a docstring"
    # The odd parts are code, in which `#` begins a comment.
    parts = item.docstring.value.split("```")
    parts[::2] = [re.sub(r"(?m)^#", "#" * (level + 1), part) for part in parts[::2]]
    return "```".join(parts)


def declaration(item):
    """Returns the source of a function or a class without its body, which ruff has already formatted."""
    if item.is_function and item.overloads:
        return "\n".join(textwrap.dedent(overload.source) for overload in item.overloads)
    return textwrap.dedent(item.source).partition(":\n")[0]


def is_listed(member):
    """A constructor is public if it has a docstring. Users get the other objects from Odeon."""
    return not member.name.startswith("_") or (member.name == "__init__" and member.docstring)


def attribute(member):
    hint = f": {member.annotation}" if member.annotation else ""
    return f"- `{member.name}{hint}`. " + textwrap.indent(text_of(member, 0), "  ").lstrip()


class Renderer:
    def __init__(self, package):
        self.package = package
        self.owners = {}
        """For each private base class, the public class under which its members are listed."""

    def page(self):
        yield INTRODUCTION
        yield text_of(self.package, 1)
        for title, names in GROUPS.items():
            yield f"## {title}"
            yield from self.items(self.package, names.split())
        for name in MODULES:
            module = self.package[name]
            yield f"## {module.path}"
            yield text_of(module, 2)
            yield from self.items(module, module.exports or ())

    def items(self, module, names):
        for name in names:
            member = module[name]
            item = member.final_target if member.is_alias else member
            yield from self.item(item, name, 3)
            if item.is_class:
                yield from self.members(item)

    def item(self, item, title, level):
        yield "#" * level + " " + title.replace("__", r"\_\_")
        if not item.is_attribute:
            yield f"```python\n{declaration(item)}\n```"
        yield text_of(item, level)

    def members(self, cls):
        sources = [cls]
        for base in cls.resolved_bases:
            if base.name not in self.package.exports:
                owner = self.owners.setdefault(base.path, cls.name)
                if owner == cls.name:
                    sources.insert(0, base)
                else:
                    names = ", ".join(f"`{member.name}`" for member in filter(is_listed, base.members.values()))
                    yield f"It also has these members of [{owner}](#{owner.lower()}): {names}."
        members = list(filter(is_listed, itertools.chain.from_iterable(one.members.values() for one in sources)))
        if attributes := [attribute(member) for member in members if member.is_attribute]:
            yield f"#### Attributes of {cls.name}"
            yield "\n".join(attributes)
        for member in members:
            if member.is_function:
                yield from self.item(member, f"{cls.name}.{member.name}", 4)


@pytest.fixture(scope="module")
def package():
    return griffe.load("odeon", search_paths=[ROOT / "python"], allow_inspection=False)


def test_every_public_name_is_in_one_group(package):
    assert sorted(" ".join(GROUPS.values()).split()) == sorted(package.exports)


def test_the_reference_page_is_current(package):
    page = "\n\n".join(Renderer(package).page()) + "\n"
    if "UPDATE_DOCS" in os.environ:
        PAGE.write_text(page)
    is_current = PAGE.exists() and PAGE.read_text() == page
    assert is_current, "docs/python-api.md is outdated. Run `UPDATE_DOCS=1 pytest python/tests/test_api_page.py`"

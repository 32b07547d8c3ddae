"""Describes a type that contains itself as a flat list of its nodes, because a schema is a tree.

Each node comes after the nodes within it, and has their distances in the list in their place. The review of new code
therefore sees the fields of a node like those of any other class, and the depth of a value is not limited.
"""

import threading
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from . import _native
from ._description import NODES, SIMPLE, Description, Label, Loaded

# As a plain number, it could be converted to and from a field of the program.
_LINK = Description("record", [SIMPLE[int]], [Label("distance")], [SimpleNamespace, SimpleNamespace])


class ContainsItself(Exception):
    """Makes the description of `hint` begin again, with a `Recursion`."""

    def __init__(self, hint: Any) -> None:
        self.hint = hint


class _Progress(threading.local):
    """The value that this thread is encoding or decoding."""

    def __init__(self) -> None:
        self.found: list[object] | None = None
        """Collects the nodes within one node, while the list is being made."""
        self.positions: dict[int, int] = {}
        """The position of each node by its `id`."""
        self.position = 0
        self.decoded: list[object] = []


class Recursion:
    def __init__(self, hint: Any, where: str) -> None:
        self.hint, self._where = hint, where
        self._progress = _Progress()
        # A node is identified at its own place in the list.
        self._loaded = Loaded(hint) if isinstance(hint, type) else None
        self.link = Description("converted", [_LINK], objects=[self._distance, self._linked], loaded=self._loaded)
        """Describes the type within itself."""

    def whole(self, node: Description) -> Description:
        """Describes the type, given the description of one node."""
        self._codec = _native.Codec(self._where, node)
        listed = Description("converted", [node], objects=[self._begin_node, self._end_node])
        record = Description("record", [Description("list", [listed])], [NODES], [SimpleNamespace, SimpleNamespace])
        return replace(self.link, parts=[record], objects=[self._flatten, self._root])

    def _flatten(self, root: object) -> SimpleNamespace:
        nodes: list[object] = []
        positions: dict[int, int] = {}
        path, on_path = [(root, self._nodes_in(root))], {id(root)}
        while path:
            node, remaining = path[-1]
            for child in remaining:
                if id(child) in on_path:
                    raise ValueError(f"a `{type(child).__name__}` object contains itself")
                if id(child) not in positions:
                    path.append((child, self._nodes_in(child)))
                    on_path.add(id(child))
                    break
            else:
                path.pop()
                on_path.remove(id(node))
                positions[id(node)] = len(nodes)
                nodes.append(node)
        self._progress.positions = positions
        return SimpleNamespace(nodes=nodes)

    def _nodes_in(self, node: object) -> Iterator[object]:
        found = self._progress.found = []
        try:
            self._codec.encode(node)
        finally:
            self._progress.found = None
        return iter(found)

    def _begin_node(self, node: object) -> object:
        self._progress.position = self._progress.positions.get(id(node), 0)
        return node

    def _distance(self, child: object) -> SimpleNamespace:
        if self._loaded and not isinstance(child, self._loaded.cls):
            raise TypeError(f"expected {self._loaded.cls.__name__}, but got {type(child).__name__}")
        progress = self._progress
        if progress.found is not None:
            progress.found.append(child)
        # Loading encodes single nodes to compare them. It only needs different numbers for different objects.
        return SimpleNamespace(distance=progress.position - progress.positions.get(id(child), id(child)))

    def _end_node(self, node: object) -> object:
        self._progress.decoded.append(node)
        return node

    def _linked(self, link: SimpleNamespace) -> object:
        if not 0 < (distance := link.distance) <= len(self._progress.decoded):
            raise ValueError(f"there is no node {distance} places before this one")
        return self._progress.decoded[-distance]

    def _root(self, record: SimpleNamespace) -> object:
        self._progress.decoded = []
        return record.nodes[-1]

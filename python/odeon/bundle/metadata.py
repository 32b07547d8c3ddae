"""Reads `pyproject.toml`, and the metadata in a script's comments (PEP 723)."""

import operator
import re
import sys
import tomllib
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path
from typing import Any

from .errors import BundleError

OPENING, CLOSING = "# /// script", "# ///"
SPECIFIER = re.compile(r"(~=|[=!<>]=|[<>])=?\s*(\d+(?:\.\d+){0,2})(?:(?:a|b|rc)\d+)?(\.\*)?")
COMPARISONS = {"==": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt}


@dataclass(frozen=True)
class Table:
    """A TOML table. Errors name its origin."""

    origin: str
    values: dict[str, Any]

    def table(self, path: str) -> "Table":
        values = self.values
        for key in path.split("."):
            values = values.get(key, {})
            if not isinstance(values, dict):
                raise BundleError(f"{self.origin}: `{key}` must be a table")
        return Table(self.origin, values)

    def strings(self, key: str) -> list[str]:
        value = self.values.get(key, [])
        if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
            raise BundleError(f"{self.origin}: `{key}` must be a list of strings")
        return value


def of_folder(folder: Path, name: str = "pyproject.toml") -> Table:
    path = folder / name
    try:
        return Table(str(path), tomllib.loads(path.read_text(encoding="utf-8-sig")) if path.exists() else {})
    except ValueError as error:
        raise BundleError(f"{path}: {error}") from error


def of_script(script: Path) -> Table | None:
    origin = f"the script metadata of {script.name}"
    lines = [line.rstrip() for line in script.read_text(encoding="utf-8-sig", errors="replace").split("\n")]
    if OPENING not in lines:
        return None
    if lines.count(OPENING) > 1:
        raise BundleError(f"{script.name} has more than one `{OPENING}` block. Merge them")
    block = list(takewhile(lambda line: line.startswith("#"), lines[lines.index(OPENING) + 1 :]))
    if CLOSING not in block:
        raise BundleError(f"{origin} does not end. Begin each of its lines with `#`, and end it with `{CLOSING}`")
    end = max(index for index, line in enumerate(block) if line == CLOSING)
    try:
        return Table(origin, tomllib.loads("\n".join(line[1:].removeprefix(" ") for line in block[:end])))
    except ValueError as error:
        raise BundleError(f"{origin}: {error}") from error


def check_python(table: Table) -> None:
    """Checks this interpreter against `requires-python`."""
    required, own = str(table.values.get("requires-python", "")), sys.version_info[:3]
    for clause in filter(None, map(str.strip, required.split(","))):
        if not (parsed := SPECIFIER.fullmatch(clause)):
            raise BundleError(f'{table.origin}: `requires-python` has {clause!r}. Write a specifier such as ">=3.11"')
        sign, version = parsed[1], tuple(map(int, parsed[2].split(".")))
        length = len(version) if parsed[3] else 3
        is_in_series = sign != "~=" or own[: len(version) - 1] == version[:-1]
        if not (is_in_series and COMPARISONS.get(sign, operator.ge)(own[:length], (*version, 0, 0)[:length])):
            raise BundleError(
                f"{table.origin} requires Python {required}, but {sys.executable} is {'.'.join(map(str, own))}. "
                "Set ODEON_PYTHON to another interpreter"
            )

"""Writes the values of `Any` and `odeon.Json`."""

import json
from collections import Counter
from typing import Any

from ._native import has_mixed_keys

_encode = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode


def dumps(value: object) -> str:
    """Refuses keys such as `1` and `"1"`, which become equal."""
    text = _encode(value)
    if has_mixed_keys(value):
        json.loads(text, object_pairs_hook=_refuse_equal_keys)
    return text


def _refuse_equal_keys(entries: list[tuple[str, Any]]) -> None:
    if len(dict(entries)) == len(entries):
        return
    [(key, _)] = Counter(key for key, _ in entries).most_common(1)
    raise ValueError(f"two keys of free-form JSON both become {key[:60]!r}. Use only strings as keys")

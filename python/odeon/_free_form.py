"""Writes the values of `Any` and `odeon.Json`."""

import json
import logging
from collections import Counter
from typing import Any

from ._native import has_mixed_keys

_WARNINGS_MAX = 16
_encode = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode
_reported: set[str] = set()


def dumps(value: object) -> str:
    """Warns if keys such as `1` and `"1"` become equal. Raising would stop the saves of a state that has them."""
    text = _encode(value)
    if has_mixed_keys(value):
        json.loads(text, object_pairs_hook=_report_equal_keys)
    return text


def _report_equal_keys(entries: list[tuple[str, Any]]) -> None:
    if len(dict(entries)) == len(entries):
        return
    [(key, _)] = Counter(key for key, _ in entries).most_common(1)
    if key not in _reported and len(_reported) < _WARNINGS_MAX:
        _reported.add(key)
        text = "two keys of free-form JSON both become %r, so only the last value is kept. Use only strings as keys"
        logging.getLogger("odeon").warning(text, key[:60])

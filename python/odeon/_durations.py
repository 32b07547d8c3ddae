"""The ways to write a duration."""

import re
from datetime import timedelta
from typing import TypeAlias

Duration: TypeAlias = float | timedelta | str
"""Seconds, a `timedelta`, or a string such as `"200ms"` or `"10m"`. The units are `ms`, `s`, `m`, `h` and `d`."""

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
_LONGEST = 100 * 365 * 86400.0


def seconds(duration: Duration) -> float:
    """Converts a duration to seconds. Anything beyond a century, such as `math.inf`, counts as a century."""
    value = duration
    if isinstance(value, timedelta):
        value = value.total_seconds()
    elif isinstance(value, str) and (match := re.fullmatch(r"(\d+(?:\.\d+)?)(ms|s|m|h|d)", value)):
        value = float(match[1]) * _UNITS[match[2]]
    if not isinstance(value, int | float) or not value >= 0:
        raise ValueError(f'{duration!r} is not a duration. Use seconds, a timedelta, or a string such as "10m"')
    return min(value, _LONGEST)


def period(duration: Duration) -> float:
    """Converts the period of something that repeats."""
    if (value := seconds(duration)) < _UNITS["ms"]:
        raise ValueError(f"a period must be at least a millisecond, but it is {duration!r}")
    return value

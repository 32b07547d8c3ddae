"""The ways to write a duration."""

from datetime import timedelta
from typing import TypeAlias

from . import _native

Duration: TypeAlias = float | timedelta | str
"""Seconds, a `timedelta`, or a string such as `"200ms"` or `"10m"`. The units are `ms`, `s`, `m`, `h` and `d`."""

_SHORTEST_PERIOD = 0.001
_LONGEST = 100 * 365 * 86400.0


def seconds(duration: Duration) -> float:
    """Converts a duration to seconds. Anything beyond a century, such as `math.inf`, counts as a century."""
    value = duration
    if isinstance(value, timedelta):
        value = value.total_seconds()
    elif isinstance(value, str) and (parsed := _native.parse_duration(value)) is not None:
        value = parsed
    if not isinstance(value, int | float) or not value >= 0:
        raise ValueError(f'{duration!r} is not a duration. Use seconds, a timedelta, or a string such as "10m"')
    return min(value, _LONGEST)


def period(duration: Duration) -> float:
    """Converts the period of something that repeats."""
    if (value := seconds(duration)) < _SHORTEST_PERIOD:
        raise ValueError(f"a period must be at least a millisecond, but it is {duration!r}")
    return value

"""The settings with which a program starts an actor system."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from thespian.actors import ActorSystemStartupFailure

from ._limits import WORKERS_MAX
from ._locations import Location


def _processes() -> int | None:
    value = os.environ.get("ODEON_THESPIAN_PROCESSES") or "cores"
    if value == "each":
        return None
    if value == "cores":
        return len(os.sched_getaffinity(0))
    if value.isdecimal() and 1 <= int(value) <= WORKERS_MAX:
        return int(value)
    expected = f"`each`, `cores` or a number from 1 to {WORKERS_MAX}"
    raise ActorSystemStartupFailure(f"ODEON_THESPIAN_PROCESSES must be {expected}, not {value!r}")


def _shares_names() -> bool:
    value = os.environ.get("ODEON_THESPIAN_NAMES") or "system"
    if value not in ("system", "convention"):
        raise ActorSystemStartupFailure(f"ODEON_THESPIAN_NAMES must be `system` or `convention`, not {value!r}")
    return value == "convention"


@dataclass(frozen=True)
class Settings:
    agent: Path
    port: int | None
    """A system without a port cannot be found by others, and ends with its program."""
    default_port: int
    leaders: tuple[Location, ...]
    capabilities: dict[Any, Any]
    log_defs: dict[str, Any] | None
    program_pid: int = field(default_factory=os.getpid)
    processes: int | None = field(default_factory=_processes)
    """The number of workers that actors share, or `None` for a process each."""
    shares_names: bool = field(default_factory=_shares_names)

"""The settings with which a program starts an actor system."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from thespian.actors import ActorSystemStartupFailure

from ._budget import affordable_processes
from ._limits import OWN_PROCESSES, WORKERS_MAX
from ._locations import Location


class Processes(NamedTuple):
    own: int
    """The number of actors that get a process each."""
    shared: int
    """The number of workers that further actors share."""


def _processes() -> Processes:
    value, cores = os.environ.get("ODEON_THESPIAN_PROCESSES") or "each", len(os.sched_getaffinity(0))
    own = min(OWN_PROCESSES, affordable_processes())
    named = {"auto": Processes(own, cores), "each": Processes(WORKERS_MAX, 0), "cores": Processes(0, cores)}
    if value in named:
        return named[value]
    if value.isdecimal() and 1 <= int(value) <= WORKERS_MAX:
        return Processes(0, int(value))
    expected = f"`each`, `cores` or a number from 1 to {WORKERS_MAX}, or else `auto`"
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
    opens_port: bool
    program_pid: int = field(default_factory=os.getpid)
    processes: Processes = field(default_factory=_processes)
    shares_names: bool = field(default_factory=_shares_names)

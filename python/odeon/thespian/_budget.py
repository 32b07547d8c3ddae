"""Estimates how many processes a system can afford, because a container may be small."""

import contextlib
import os
import resource
from collections.abc import Iterator
from pathlib import Path

_BYTES_EACH, _TASKS_EACH = 12 << 20, 16
"""These are two or three times what an idle worker takes, which leaves most of each limit to the program."""
_LIMITS = {"memory.max": _BYTES_EACH, "pids.max": _TASKS_EACH}


def affordable_processes(root: Path = Path("/")) -> int:
    counts = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // _BYTES_EACH]
    if (tasks := resource.getrlimit(resource.RLIMIT_NPROC)[0]) > 0:
        counts.append(tasks // _TASKS_EACH)
    for group in _control_groups(root):
        for name, each in _LIMITS.items():
            with contextlib.suppress(OSError, ValueError):
                counts.append(int((group / name).read_text()) // each)
    return max(1, min(counts))


def shortage(processes: int, root: Path = Path("/")) -> str | None:
    """Names the limit that leaves no room for this many further processes now.

    A fork does not fail for lack of memory. The kernel would kill some process later instead.
    """
    with contextlib.suppress(OSError, KeyError, ValueError):
        kibibytes = _figures(root / "proc/meminfo")
        if (kibibytes["MemAvailable:"] + kibibytes["SwapFree:"]) << 10 < processes * _BYTES_EACH:
            return "the machine's memory is used up"
    for group in _control_groups(root):
        with contextlib.suppress(OSError, KeyError, ValueError):
            free, used = _unused(group, "memory"), _figures(group / "memory.stat")
            if free + used["active_file"] + used["inactive_file"] < processes * _BYTES_EACH:
                return f"the memory that {group / 'memory.max'} allows is used up"
        with contextlib.suppress(OSError, ValueError):
            if _unused(group, "pids") < processes * _TASKS_EACH:
                return f"the threads that {group / 'pids.max'} allows are used up"
    return None


def _control_groups(root: Path) -> Iterator[Path]:
    """Yields the folder of this process's control group, and those of the groups around it."""
    group = Path()
    with contextlib.suppress(OSError):
        group = Path((root / "proc/self/cgroup").read_text().partition("0::/")[2].partition("\n")[0])
    for folder in (group, *group.parents):
        yield root / "sys/fs/cgroup" / folder


def _unused(group: Path, controller: str) -> int:
    """Raises `ValueError` if the group has no limit."""
    return int((group / f"{controller}.max").read_text()) - int((group / f"{controller}.current").read_text())


def _figures(file: Path) -> dict[str, int]:
    return {name: int(value) for name, value, *_ in map(str.split, file.read_text().splitlines())}

"""Estimates how many processes a system can afford, because a container may be small."""

import contextlib
import os
import resource
from pathlib import Path

_BYTES_EACH, _TASKS_EACH = 12 << 20, 16
"""These are two or three times what an idle worker takes, which leaves most of each limit to the program."""
_LIMITS = {"memory.max": _BYTES_EACH, "pids.max": _TASKS_EACH}


def affordable_processes(root: Path = Path("/")) -> int:
    counts = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // _BYTES_EACH]
    if (tasks := resource.getrlimit(resource.RLIMIT_NPROC)[0]) > 0:
        counts.append(tasks // _TASKS_EACH)
    group = Path()
    with contextlib.suppress(OSError):
        group = Path((root / "proc/self/cgroup").read_text().partition("0::/")[2].partition("\n")[0])
    for folder in (group, *group.parents):
        for name, each in _LIMITS.items():
            with contextlib.suppress(OSError, ValueError):
                counts.append(int((root / "sys/fs/cgroup" / folder / name).read_text()) // each)
    return max(1, min(counts))

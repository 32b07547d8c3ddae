"""Makes a worker behave like a child of `multiprocessing`, which each of Thespian's actors is."""

import multiprocessing.process
import multiprocessing.util
import sys
from typing import Any

_process: Any = multiprocessing.process
_util: Any = multiprocessing.util


def leave_program() -> None:
    """Forgets the program's children, and allows new ones even if the program is a daemon."""
    _process._children = set()
    _process.current_process()._config["daemon"] = False
    _util._finalizer_registry.clear()
    # Python 3.14 starts processes through this server by default, and only the server's parent can use it.
    if forkserver := sys.modules.get("multiprocessing.forkserver"):
        forkserver._forkserver._forkserver_pid = None


def begin() -> None:
    """Resets the queues, locks and proxies that the worker has inherited."""
    _util._run_after_forkers()


def finish() -> None:
    """Stops the managers, pools and daemons that actors have started, and waits for their other children."""
    _util._exit_function()

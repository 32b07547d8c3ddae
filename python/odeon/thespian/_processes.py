"""Forks processes that never return into the program's code."""

import contextlib
import os
import sys
import traceback
import warnings
from collections.abc import Callable
from typing import NoReturn


def fork(main: Callable[[], object]) -> int:
    """Runs a function in a new process, and returns its id."""
    _flush()
    with warnings.catch_warnings():
        # Python warns about any other thread, and Odeon's threads are prepared for a fork.
        warnings.simplefilter("ignore", DeprecationWarning)
        pid = os.fork()
    if pid:
        return pid
    code = 1
    try:
        main()
        code = 0
    except BaseException:
        traceback.print_exc()
    finally:
        exit_now(code)


def exit_now(code: int) -> NoReturn:
    """Exits without the program's exit handlers, and without waiting for threads."""
    _flush()
    os._exit(code)


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()

"""Forks processes that never return into the program's code."""

import contextlib
import functools
import importlib.util
import os
import signal
import sys
import traceback
import warnings
from collections.abc import Callable
from typing import NoReturn

from thespian.system.utilis import setProcName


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


def reset_signals() -> None:
    signal.set_wakeup_fd(-1)
    for number in signal.valid_signals():
        if callable(signal.getsignal(number)):
            signal.signal(number, signal.SIG_DFL)


def set_title(name: str, detail: object) -> None:
    """Sets the text that `ps` shows. As in Thespian, that needs the optional package `setproctitle`."""
    if _has_titles():
        setProcName(name, detail)


@functools.cache
def _has_titles() -> bool:
    return importlib.util.find_spec("setproctitle") is not None

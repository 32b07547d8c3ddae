"""Runs a Thespian program on Odeon.

Usage:
  python -m odeon.thespian SCRIPT [ARGUMENT...]
  python -m odeon.thespian -m MODULE [ARGUMENT...]

The program uses the agent of this host, or the one whose socket is in ODEON_AGENT. Without either, it starts an agent.

Environment:
  ODEON_THESPIAN_PROCESSES   `each` (the default) for a process for each actor, `cores` or a number for that many
                             shared processes, or `auto` to share processes beyond 256 actors
  ODEON_THESPIAN_NAMES       where a globalName is unique: `system` (the default) or `convention`"""

import importlib.util
import os
import runpy
import sys
import types


def _run_script(path: str) -> None:
    """Unlike `runpy`, it leaves the module in place, for threads and exit handlers that pickle its classes."""
    try:
        with open(path, "rb") as file:
            source = file.read()
    except OSError as error:
        _usage_error(f"cannot open {path}: {error.strerror}")
    if not sys.flags.safe_path:
        sys.path[0] = os.path.dirname(os.path.realpath(path))
    module = sys.modules["__main__"] = types.ModuleType("__main__")
    module.__file__ = os.path.abspath(path)
    exec(compile(source, module.__file__, "exec"), vars(module))


def _usage_error(text: str) -> None:
    print(f"odeon.thespian: {text}. See `python -m odeon.thespian --help`", file=sys.stderr)
    raise SystemExit(2)


def main() -> None:
    match sys.argv[1:]:
        case ["-h" | "--help", *_]:
            print(__doc__)
        case ["-m", module, *_]:
            del sys.argv[:2]
            if importlib.util.find_spec(module.partition(".")[0]) is None:
                _usage_error(f"there is no module {module}")
            runpy.run_module(module, run_name="__main__", alter_sys=True)
        case [script, *_] if not script.startswith("-"):
            del sys.argv[0]
            _run_script(script)
        case _:
            _usage_error("give a script, or `-m` and a module. Options for Python go before `-m odeon.thespian`")


if __name__ == "__main__":
    main()

"""Runs Thespian programs on Odeon.

Importing this package replaces Thespian's `multiprocTCPBase`, `multiprocUDPBase` and `multiprocQueueBase`, and adds the
base `odeon`. `python -m odeon.thespian app.py` does that for a program that stays unchanged.

An actor system is a tree of processes that the program forks, and each of them is a client of the agent:

    program (_base)
    supervisor (_supervisor)      forks and reaps the others
        admin (_admin)            placement (_pool), sources (_sources), other systems (_convention), logging
        workers (_worker)         a thread (_runner) and an inbox (_mailbox) for each actor

The admin also attaches itself to the agent as a worker (_attachment). In that way it shows the actors to operators
(_monitor), learns that the agent stops (_shutdown), and holds names for the whole convention (_names, _holders).
"""

import importlib.util
import sys
import types

if importlib.util.find_spec("thespian") is None:
    raise ImportError("Thespian's own package is missing. Install it with: pip install thespian==4.0.1")

import thespian.system

from ._base import DEFAULT_PORTS, SystemBase


def _install(name: str) -> None:
    module = types.ModuleType(f"thespian.system.{name}")
    # Thespian reuses the program's current system if its base has the same class.
    vars(module)["ActorSystemBase"] = type("ActorSystemBase", (SystemBase,), {"name": name})
    sys.modules[module.__name__] = module
    setattr(thespian.system, name, module)


for _name in DEFAULT_PORTS:
    _install(_name)

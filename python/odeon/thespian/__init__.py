"""Runs Thespian programs on Odeon.

Importing this package replaces Thespian's `multiprocTCPBase`, `multiprocUDPBase` and `multiprocQueueBase`, and adds the
base `odeon`, which is the same as the first. `python -m odeon.thespian app.py` does that for a program that stays
unchanged. The manual's page "Migrating from Thespian" has the steps and the main differences. The remaining details
follow here.

# Finding the agent

A program uses the first of these:

1. The agent whose socket is in `ODEON_AGENT`. If it is not running, the program fails.
2. The private agent of an earlier program, if that is still running.
3. The agent of this host, at the default socket.
4. A new private agent. It serves only this machine, and stops a few seconds after its last actor system. Its files are
   in `~/.local/state/odeon/thespian`, or below `XDG_STATE_HOME`.

The program creates a lock file beside the agent's socket. Do not delete these files or the private agent's folder while
a system runs, because programs could no longer find the system.

# Processes and logging

`ActorSystem(...)` forks a supervisor, an admin and worker processes. They have the classes, variables, environment and
working folder that the program had at that call. If an admin is killed, so are all its actors.

A system keeps 32 idle workers, so that it creates actors quickly. They take about 100 MB, and up to 0.4 s of the
system's start. After a minute without a new actor, it keeps 3.

`print` in an actor writes to the program's output. Log records go to the admin, which has the handlers of `logDefs`.
Without `logDefs`, warnings and errors go to the program's standard error. A convention's leader also gets its members'
warnings and errors. As in Thespian, a logger that the program has created before `ActorSystem(...)` keeps its own
handlers. Odeon's own warnings go to the logger `odeon.thespian`, not to `thespian.log`.

With `multiprocTCPBase`, the `Admin Port` is open on all interfaces, because programs such as Rally connect to it to see
whether a system is running. The admin closes each connection without reading from it. If the port is taken, the system
logs a warning and runs without it.

# Shared workers

With `ODEON_THESPIAN_PROCESSES=each`, `createActor` fails with an error that names the limit in three cases. The system
has 1,000 processes, no further process can start, or the machine or its container has less than 12 MiB or 16 threads
left for one.

With `auto`, the first 256 actors have a process each. That number is lower if the machine or its container allows less
than 12 MiB and 16 threads for each process, or if no further process can start.

An actor in a shared worker has its own thread, so it can block. The actors of one worker share these:

- **Module and class variables**, the working folder and the environment. For example, a class attribute `items = []` is
  one list for all actors of that class in the worker. In Thespian, each actor has its own copy.
- **Crashes.** `os._exit`, a segmentation fault or a signal ends all actors of the worker. `sys.exit` ends only the one
  actor.
- **The GIL.** An actor that computes slows the others down. The actors of one class are spread over the workers, so a
  troupe uses all cores.
- **Threads and files** that an actor leaves open. They remain after it has exited.

These actors do not run on the main thread, so `signal.signal` and `asyncio.get_event_loop` raise an exception. So does
an SQLite connection that the program has opened. The values of the program's `threading.local` objects are missing.

Actors with a name of the whole convention share workers only with each other, because the process of such an actor is
killed if the actor outlives its name.

# Moving a global name

This section applies with `ODEON_THESPIAN_NAMES=convention`.

Before a planned move, the actor gets an `ActorExitRequest`. It may skip its queue in order to save:

| cause | the actor skips its queue | it is killed |
|---|---|---|
| `odeon stop` | never | only by `--kill` |
| `odeon move` | after 4 s | after 45 s |
| `odeon drain` | after 4 s | after its `--timeout`, within 5 to 45 s |
| its system or agent stops | after 4 s | after 10 s |

The new instance gets the skipped messages before any newer ones. Senders can block during a move. Messages that have
waited for a moving name for 10 s become dead letters.

As in Thespian, an actor exits even if it raises an exception at its `ActorExitRequest`, for example on a full disk. If
it has a `globalName`, `odeon status` then reports lost changes, and `move` and `drain` print them. For a name of the
whole convention, that also happens if its process crashes or is killed, or if its skipped messages have no next
instance. The loss of its agent is reported as a host that is down.

If some systems did not fit an actor when it was created, its name moves by itself only between systems with identical
capabilities. Without such a system, its messages are dead letters until the next `createActor`.

An address contains the name of its class. If you rename a class while systems keep running, keep the old name too, as
in `Counter = Tally`.

If `Convention Address.IPv4` has one leader, that leader has to run once after the whole convention was stopped. A list
of several leaders avoids that. The list must be the same on every host. To replace the only leader, call `shutdown()`
on all systems, and start them with the new address.

# Stopping an agent

An agent that is stopped first shuts its actor systems down:

1. `tell`, `ask` and `createActor` in their programs raise `ActorSystemFailure` from now on.
2. The actors get up to 8 s to finish their work, such as the queue of a troupe.
3. Names of the whole convention move to other hosts.
4. The other actors get an `ActorExitRequest`, so that they can save. After 4 s, the messages before it become dead
   letters. After 10 s, the actors are killed. The log counts those messages, and any that a troupe has dropped.

SIGTERM to the admin does the same, and so does `shutdown()` if the convention shares names.

If the agent crashes, actors still get the `ActorExitRequest`, but their queued messages are lost and they cannot send.
Actors with a name of the whole convention are killed instead.

Actors with such a name cannot run without a quorum, not even to save. The stop of an agent can end the quorum, as with
the second of three hosts. In that case, the named actors of **all** hosts get an `ActorExitRequest` first. Their later
messages wait without a time limit, and start new instances when there is a quorum. If their host stops first, those
messages are lost, and its log counts them. A drained voter counts as stopped for this, so undrain it before you stop
the next one.

To stop a whole cluster, first stop the traffic and let the actors work off long queues, because skipped messages have
no next instance then. Stop the agents all at once or one by one. If some voters run no Thespian system, stop them last,
because the system of the stopping host notifies the others.

# Minor differences from Thespian

- **`createActor` in an actor** waits until the child is placed, but not for its `__init__`. A source authority must
  therefore validate a source before it creates an actor from it. A message with the address of a child that could not
  be created is logged and dropped.
- **A class that takes over 50 s to import** makes `createActor` fail. The actor exits as soon as it has started, unless
  it has a `globalName`, under which a retry finds it.
- **A class that an actor defines in a function** always runs in that actor's process.
- **A message that its receiver cannot unpickle** is logged and dropped. `ask` raises `ActorSystemFailure`, but `tell`
  does not.
- **Timing.** Programs rely on Thespian's slower requests. A program's `ask` therefore waits up to 0.25 s for the actor
  that it has just told to exit. `loadActorSource` waits as long for the validation.
- **`shutdown()`** kills the actors that have not exited after 10 s. Threads that actors have started get 5 s more.
- **`multiprocQueueBase`** shuts the system down when its program exits.
- **Ignored settings** are `Admin Routing`, `Outbound Only`, `Process Startup Method`, `SetLogging`, `systemUpdate`, and
  Thespian's variables for timeouts and ports.
- **A preregistered system** counts only while it runs, and with its actual capabilities. `deRegisterRemoteSystem` only
  undoes a preregistration.
- **Addresses and status.** `addressDetails` is a string. Status replies have no message counts or queues, and SIGUSR1
  logs no status. Use `odeon inspect` instead.

# Limits of Thespian programs

| item | maximum |
|---|---|
| a pickled message, or a source together with its validated zip file | 64 MiB |
| worker processes of a system, and so its actors unless they share processes | 1,000 |
| connections to an agent, which all systems and programs of a host share | 1,024 |
| actors in a shared worker | 256 |
| incoming messages that a waiting sender buffers, so that it does not deadlock with its receiver | 128 MiB |
| dead letters that wait for a slow handler. Further ones are counted in the log | 128 MiB |
| a system's pickled capabilities | about 120 KiB |
| log lines of a system in `odeon logs` | about 2,000 a second, with 1,000 characters each |
| loaded sources of a system | 256 |
| pending wakeups of an actor | 1,048,576 |

A system starts more shared workers for further actors, and separate ones for each loaded source. The handlers of
`logDefs` get all log records.
"""

# An actor system is a tree of processes that the program forks, and each of them is a client of the agent:
#
#     program (_base)
#     supervisor (_supervisor)      forks and reaps the others
#         admin (_admin)            placement (_pool), sources (_sources), other systems (_convention), logging
#         workers (_worker)         a thread (_runner) and an inbox (_mailbox) for each actor
#
# The admin also attaches itself to the agent as a worker (_attachment). In that way it shows the actors to operators
# (_monitor), learns that the agent stops (_shutdown), and holds names for the whole convention (_names, _holders).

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

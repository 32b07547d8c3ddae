"""All limits and timeouts. Durations are seconds, and are those of Thespian where it has one."""

WORKERS_MAX = 1000
"""An agent accepts 1,024 clients, and the admin, the programs and the command line need some."""
OWN_PROCESSES = 256
"""With the setting `auto`, this many actors of a system have a process each, and further ones share processes."""
SPARE_WORKERS, SPARE_WORKERS_MIN = 32, 3
"""The workers that are forked and connected in advance, while a system creates actors and otherwise."""
ACTORS_PER_WORKER = 256
"""Each actor has a file descriptor, and `select` in an actor's own code fails for descriptors above 1,023."""
WAKEUPS_MAX = 1 << 20
"""The pending wakeups of one actor."""
BACKLOG_BYTES = 128 << 20
"""The incoming messages that a sender buffers while it waits, so that two busy actors do not deadlock."""
OUTBOX_BYTES = 128 << 20
"""The notifications and dead letters that wait for one slow receiver."""
RETURNED_MAX = 1 << 16
"""The undeliverable messages that wait in one process. One dead receiver can return 4,000 at once."""
SOURCES_MAX = 256
"""The sources that one system has loaded or is validating."""
HOLDER_LETTERS = 64
"""The messages that the holder of a name has accepted, and has not passed on to its actor."""
MESSAGE_CLASSES_MAX = 64
"""The classes of messages that are counted separately for one actor."""
REPORTED_MAX = 20
"""The failures and stuck handlers in one report for operators."""
REPORTED_LOG_LINES = 200
REPORTED_TEXT = 1000
"""The characters of a log line, an error or a name in such a report."""

ACTOR_SEND_TIMEOUT = 300.0
TELL_TIMEOUT = 60.0
LOG_TIMEOUT = 10.0
REQUEST_TIMEOUT = 50.0
QUICK_REPLY = 0.1
"""A caller watches its receiver only after this time, because most replies come at once."""
VALIDATION_TIMEOUT = 120.0
START_TIMEOUT = 30.0
SHUTDOWN_TIMEOUT = 10.0
DRAIN_TIMEOUT = 8.0
"""How long the actors have to finish their work in a planned stop, before they are asked to exit."""
HURRY_AFTER = 4.0
"""In a planned stop, an actor that has not reached its `ActorExitRequest` by then skips its other messages."""
MOVE_TIMEOUT = 45.0
"""An actor that has not exited for its move is killed after this time, because it blocks its name."""
BACKLOG_KEPT = 120.0
"""The messages that a named actor has skipped become dead letters if no next instance has taken them by then."""
NAME_TIMEOUT = 10.0
"""How long `createActor` retries while the name directory is unavailable. It covers a failover."""
EFFECT_WAIT = 0.25
"""How long a program waits for an exit or a validation that it has asked for, before its next request."""
SPARES_KEPT = 60.0
SPARES_WAIT = 0.4
"""How long a new system waits for its spare workers, whose start would slow its first messages down."""
AGENT_LINGER = 3.0
"""How long a program keeps the private agent after its system has ended, because it may start another."""
REPORT_INTERVAL = 1.0
STUCK_AFTER = 10.0
FLUSH_TIMEOUT = 5.0
"""How long an exiting process has for its last messages."""
EXIT_NOTICE_TIMEOUT = 5.0
"""How long a parent waits for a stopped child's own notice, which follows the child's last messages."""
ANNOUNCE_INTERVAL = 2.0
SILENCE_TIMEOUT = 3 * ANNOUNCE_INTERVAL
"""A system that has not announced itself for this long gets no new actors."""

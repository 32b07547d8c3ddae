"""All limits and timeouts. Durations are seconds, and are those of Thespian where it has one."""

WORKERS_MAX = 1000
"""An agent accepts 1,024 clients, and the admin, the programs and the command line need some."""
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

ACTOR_SEND_TIMEOUT = 300.0
TELL_TIMEOUT = 60.0
LOG_TIMEOUT = 10.0
REQUEST_TIMEOUT = 50.0
VALIDATION_TIMEOUT = 120.0
START_TIMEOUT = 30.0
SHUTDOWN_TIMEOUT = 10.0
FLUSH_TIMEOUT = 5.0
"""How long an exiting process has for its last messages."""
EXIT_NOTICE_TIMEOUT = 5.0
"""How long a parent waits for a stopped child's own notice, which follows the child's last messages."""
ANNOUNCE_INTERVAL = 2.0
SILENCE_TIMEOUT = 3 * ANNOUNCE_INTERVAL
"""A system that has not announced itself for this long gets no new actors."""

"""The exceptions. They have the names of the variants of Rust's `odeon::Error`."""


class Error(Exception):
    """The base class of Odeon's exceptions. They have the names of the variants of Rust's `odeon::Error`."""

    kind: str = "other"
    """The name of the error in JSON and metrics, for example `no_such_actor`."""
    may_have_run: bool = True
    """False only if the handler is known not to have started, so that it is safe to send the message again."""
    is_temporary: bool = False
    """Whether the same request may succeed later."""
    http_status: int = 500
    """The status with which the agent's HTTP port reports this error."""


class NotFound(Error):
    """The actor has declined to exist. Raise it in `__init__` or `started` to release the global name."""


class NoSuchActor(Error):
    """No actor has this address or name."""


class ActorStopped(Error):
    """The actor stopped before it replied."""


class WorkerLost(Error):
    """The actor's process exited."""


class HostLost(Error):
    """The actor's host is permanently lost."""


class Unreachable(Error):
    """The agent or the actor's host cannot be reached now."""


class Deadline(Error, TimeoutError):
    """The ask timed out."""


class Fenced(Error):
    """The host's lease has expired, so another instance may hold the actor's name."""


class Full(Error):
    """The receiver has no capacity."""


class TooBig(Error):
    """A message, reply or state exceeds its size limit."""


class Unsupported(Error):
    """The actor has no handler for the message, or the operation is not possible here."""


class Decode(Error):
    """A value does not match the type of its reader."""


class Handler(Error):
    """The handler raised an exception."""

    remote_traceback: str | None = None
    """The handler's traceback, which is also the `__cause__` of this exception.

    Only Python callers get it. It is missing for a deferred reply, a stream, an ask with an idempotency key, and an
    error whose text exceeds 1,000 bytes.
    """


class RemoteTraceback(Exception):
    """The `__cause__` of a `Handler`, through which Python prints the handler's traceback."""


class NoQuorum(Error):
    """Too few voters or replicas are reachable."""


class StartFailed(Error):
    """The actor's constructor or `started` hook failed."""


class NoHost(Error):
    """No host meets the actor's requirements."""


class NoSuchType(Error):
    """No worker runs this actor type."""


class Cycle(Error):
    """Actors ask each other in a cycle, which would be a deadlock."""


class Unbound(Error):
    """The reference does not belong to a system."""


class Protocol(Error):
    """Another process sent something unexpected."""


class Permanent(Error):
    """Raise it in a task that another attempt cannot help. The attempt counts as having had no effect."""


_BY_KIND = {cls.__name__.lower(): cls for cls in Error.__subclasses__()}


def from_native(
    kind: str, text: str, may_have_run: bool, is_temporary: bool, http_status: int, traceback: str | None = None
) -> Error:
    """Builds the exception for an error of the runtime."""
    error = _BY_KIND.get(kind.replace("_", ""), Error)(text)
    error.kind, error.may_have_run, error.is_temporary, error.http_status = (
        kind,
        may_have_run,
        is_temporary,
        http_status,
    )
    if traceback and isinstance(error, Handler):
        error.remote_traceback, error.__cause__ = traceback, RemoteTraceback("\n" + traceback.rstrip())
    return error

"""The operations that both actors and programs have. Thespian calls the methods whose names are in camel case."""

import hashlib
import pickle
from abc import ABC, abstractmethod
from collections.abc import Callable
from datetime import timedelta
from multiprocessing.reduction import ForkingPickler
from typing import Any, NoReturn

from thespian.actors import ActorAddress, InvalidActorAddress

from . import _locations
from ._protocol import Invite, LoadSource, SetCapability, UnloadSource


def _pickle_for_queue(message: object) -> bytes:
    """The messages of `multiprocQueueBase` can contain pipes and sockets, whose descriptors have to be passed on."""
    return bytes(ForkingPickler.dumps(message))


class Participant(ABC):
    _validation_wait = 0.0
    """An actor does not wait, because it may be the source authority."""

    def __init__(self, default_port: int) -> None:
        self._default_port = default_port
        self._pickle: Callable[[object], bytes] = pickle.dumps if default_port else _pickle_for_queue

    @abstractmethod
    def _call(self, request: object) -> Any:
        """Sends a request to the admin, and returns the reply."""

    def updateCapability(self, name: Any, value: Any = None) -> None:
        self._call(SetCapability(name, value))

    def loadActorSource(self, given: Any) -> str:
        with given if hasattr(given, "read") else open(given, "rb") as file:
            original = file.read()
        digest = hashlib.md5(original, usedforsecurity=False).hexdigest()
        self._call(LoadSource(digest, original, getattr(file, "name", str(given)), self._validation_wait))
        return digest

    def unloadActorSource(self, digest: str) -> None:
        self._call(UnloadSource(digest))

    def preRegisterRemoteSystem(self, remote: Any, _capabilities: object) -> None:
        self._call(Invite(_locations.parse(remote, self._default_port), True))

    def deRegisterRemoteSystem(self, remote: Any) -> None:
        is_admin = isinstance(remote, ActorAddress)
        self._call(Invite(text_of(remote) if is_admin else _locations.parse(remote, self._default_port), False))


class NeverCreated(Exception):
    """A message contains the address of a child that could not be created."""


class FailedChild:
    """The address of a child that could not be created. As in Thespian, it cannot leave its parent."""

    def __init__(self) -> None:
        self.is_reported = False

    def __reduce__(self) -> NoReturn:
        raise NeverCreated

    def __deepcopy__(self, _: object) -> "FailedChild":
        return self

    def __str__(self) -> str:
        return f"LocalAddr.{id(self)}"


def text_of(address: ActorAddress) -> str:
    text = address.addressDetails
    if not isinstance(text, str) or not text.startswith("(O|"):
        raise InvalidActorAddress(address, "not the address of an actor that runs on Odeon")
    return text


def seconds(period: timedelta | float) -> float:
    return period.total_seconds() if isinstance(period, timedelta) else float(period)


UNPICKLING_ADVICE = "The receiver has to be able to import its class, or have it from before its ActorSystem started"

"""The sources that a system has loaded from zip files, and their validation by the source authority."""

import asyncio
import io
import zipfile
from dataclasses import dataclass

from thespian.actors import LoadedSource, UnloadedSource, ValidatedSource, ValidateSource

from ._limits import SOURCES_MAX, VALIDATION_TIMEOUT
from ._link import log
from ._protocol import Failure, Reason, Source
from ._roles import Roles


@dataclass(frozen=True)
class _Pending:
    original: bytes
    decided: asyncio.Event
    timeout: asyncio.TimerHandle


class Sources:
    def __init__(self, roles: Roles) -> None:
        self._roles = roles
        self.loaded: dict[str, Source] = {}
        self._pending: dict[str, _Pending] = {}

    def __contains__(self, digest: str) -> bool:
        return digest in self.loaded or digest in self._pending

    def load(self, digest: str, original: bytes, info: str) -> None:
        if digest in self.loaded:
            return
        if self._roles.holder("source authority") is None:
            return log.warning("the source %s is not loaded, because no actor has called registerSourceAuthority", info)
        if digest not in self._pending:
            self._check_room()
            timeout = asyncio.get_running_loop().call_later(VALIDATION_TIMEOUT, self._decide, digest)
            self._pending[digest] = _Pending(original, asyncio.Event(), timeout)
        self._roles.notify("source authority", ValidateSource(digest, original, info))

    def adopt(self, source: Source) -> None:
        """Takes a source from another system. It is validated again if this one has an authority."""
        if source.digest in self:
            return
        if self._roles.holder("source authority"):
            return self.load(source.digest, source.original, source.info)
        self._check_room()
        self._add(source)

    def validated(self, sender: str, verdict: ValidatedSource) -> None:
        digest = verdict.sourceHash
        if sender != self._roles.holder("source authority"):
            return log.warning("ignored a ValidatedSource from %s, which is not the source authority", sender)
        if (pending := self._decide(digest)) is None:
            return
        if not verdict.sourceZip:
            return log.warning("the source authority has rejected the source %s", digest)
        try:
            zipfile.ZipFile(io.BytesIO(verdict.sourceZip)).close()
        except Exception as error:
            return log.error("the source %s is not loaded, because it is not a valid zip file: %s", digest, error)
        self._add(Source(digest, pending.original, verdict.sourceZip, str(verdict.sourceInfo)))

    def unload(self, digest: str) -> None:
        self._decide(digest)
        if source := self.loaded.pop(digest, None):
            self._roles.notify("source changes", UnloadedSource(digest, source.info))

    async def await_validation(self, digest: str) -> None:
        if pending := self._pending.get(digest):
            await pending.decided.wait()

    async def get(self, digest: str) -> Source:
        await self.await_validation(digest)
        if digest not in self.loaded:
            raise Failure(Reason.SOURCE, f"the source {digest} is not loaded")
        return self.loaded[digest]

    def _check_room(self) -> None:
        if len(self.loaded) + len(self._pending) >= SOURCES_MAX:
            raise Failure(Reason.SYSTEM, f"a system can have at most {SOURCES_MAX} sources. Unload an old one")

    def _decide(self, digest: str) -> _Pending | None:
        if pending := self._pending.pop(digest, None):
            pending.timeout.cancel()
            pending.decided.set()
        return pending

    def _add(self, source: Source) -> None:
        self.loaded[source.digest] = source
        self._roles.notify("source changes", LoadedSource(source.digest, source.info))

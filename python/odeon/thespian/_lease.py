"""The host's lease on its global names, in memory that all processes of a system share."""

import mmap
import time

_CHECK_SECONDS = 0.02


class Lease:
    """The admin renews it. It therefore also expires if the admin or the agent is frozen."""

    def __init__(self) -> None:
        self._until = memoryview(mmap.mmap(-1, 8)).cast("d")

    def renew(self, until: float) -> None:
        self._until[0] = until

    def is_valid(self) -> bool:
        # This clock keeps running while the machine sleeps.
        return time.clock_gettime(time.CLOCK_BOOTTIME) < self._until[0]

    def wait(self) -> None:
        """If the name has moved meanwhile, the admin kills this process before it renews the lease."""
        while not self.is_valid():
            time.sleep(_CHECK_SECONDS)

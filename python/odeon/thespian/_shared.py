"""What the supervisor creates before it forks, so that the processes of a system share it."""

import os
import socket

from ._lease import Lease


class Shared:
    def __init__(self) -> None:
        self.lease = Lease()
        self.admin_exit, self._admins_end = os.pipe()
        """It becomes readable when the admin has exited."""
        self._keeper = socket.socketpair()

    def admin_has_started(self) -> None:
        os.close(self._admins_end)

    def worker_has_started(self) -> None:
        for end in self._keeper:
            end.close()

    def keep_open(self, descriptor: int) -> None:
        """Keeps a file open until `release`, or until both the admin and the supervisor have exited."""
        socket.send_fds(self._keeper[0], [b"."], [descriptor])

    def release(self) -> None:
        self._keeper[1].recv(1)

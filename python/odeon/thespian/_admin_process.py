"""The main function of an admin's process."""

import contextlib
import logging
import os
import signal
import socket
from pathlib import Path

from .._client import connect
from . import _logging
from ._admin import Admin
from ._async_link import AsyncLink
from ._processes import set_title
from ._settings import Settings
from ._shared import Shared


def run(settings: Settings, shared: Shared, supervisor: socket.socket, path: Path, report: int) -> None:
    """Writes the admin's address to `path` and `report` when it is ready, or else the error to `report`."""
    set_title("odeon.thespian admin", settings.port or "")
    try:
        _logging.configure(settings.log_defs)
        link = AsyncLink(connect(settings.agent))
        admin = Admin(link, settings, shared, supervisor)
        link.loop.run_until_complete(admin.start())
        path.write_text(admin.address)
    except Exception as error:
        os.write(report, str(error).encode(errors="replace"))
        return
    link.loop.add_signal_handler(signal.SIGTERM, admin.close, True)
    # The program may have been interrupted while it waited.
    with contextlib.suppress(BrokenPipeError):
        os.write(report, admin.address.encode())
    os.close(report)
    link.loop.run_until_complete(admin.run())
    logging.shutdown()
    link.close()

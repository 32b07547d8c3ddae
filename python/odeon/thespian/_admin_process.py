"""The main function of an admin's process."""

import contextlib
import logging
import os
import signal
import socket
from pathlib import Path

from thespian.system.utilis import setProcName

from . import _logging
from ._admin import Admin
from ._link import link_to
from ._settings import Settings


def run(settings: Settings, supervisor: socket.socket, path: Path, report: int) -> None:
    """Writes the admin's address to `path` and `report` when it is ready, or else the error to `report`."""
    setProcName("odeon.thespian admin", settings.port or "")
    try:
        _logging.configure(settings.log_defs)
        link = link_to(settings.agent)
        collector = _logging.Collector(link)
        admin = Admin(link, settings, supervisor, collector)
        link.submit(admin.start()).result()
        path.write_text(admin.address)
    except Exception as error:
        os.write(report, str(error).encode(errors="replace"))
        return
    signal.signal(signal.SIGTERM, lambda *_: link.loop.call_soon_threadsafe(admin.is_closing.set))
    # The program may have been interrupted while it waited.
    with contextlib.suppress(BrokenPipeError):
        os.write(report, admin.address.encode())
    os.close(report)
    link.submit(admin.run()).result()
    collector.finish()
    logging.shutdown()
    link.submit(link.close()).result()

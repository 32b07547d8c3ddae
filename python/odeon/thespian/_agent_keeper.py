"""A script that runs the private agent in the background, and stops it after its last user.

It closes its output when the agent is ready or has failed.
"""

import contextlib
import fcntl
import os
import socket
import subprocess
import sys
import time
from pathlib import Path


def _is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(path.name) == 0


def _report_ready() -> None:
    # The program may have been interrupted, and the next one may be using the agent already.
    with contextlib.suppress(BrokenPipeError):
        os.write(1, b"ready")


def _wait_until_ready(agent: "subprocess.Popen[bytes]", path: Path, timeout: float) -> None:
    deadline = time.monotonic() + timeout
    while agent.poll() is None and time.monotonic() < deadline:
        if _is_listening(path):
            return
        time.sleep(0.005)
    last_lines = Path("agent.log").read_text(errors="replace").splitlines()[-5:]
    raise SystemExit("\n".join(last_lines) or "it has logged nothing. Check that the disk is not full")


def main(odeon: str, path: Path, timeout: float) -> None:
    if os.fork():
        return
    # Programs such as Rally take any `python` process of their virtualenv for another instance of themselves.
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text("odeon-keeper")
    os.chdir(path.parent)
    fcntl.flock(starting := os.open("start.lock", os.O_RDWR | os.O_CREAT, 0o600), fcntl.LOCK_EX)
    if _is_listening(path):
        return _report_ready()
    nothing = os.open(os.devnull, os.O_RDWR)
    os.dup2(nothing, 0)
    command = [odeon, "agent", "--bootstrap", "--name=local", "--listen=127.0.0.1:0", "--http=off", "--log=warn"]
    command += [f"--data={path.with_name('data')}", f"--socket={path}"]
    with (
        open("users.lock") as users,
        open("agent.log", "w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as agent,
    ):
        try:
            _wait_until_ready(agent, path, timeout)
            os.close(starting)
            _report_ready()
            os.dup2(nothing, 1)
            os.dup2(nothing, 2)
            fcntl.flock(users, fcntl.LOCK_EX)
        finally:
            agent.terminate()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), float(sys.argv[3]))

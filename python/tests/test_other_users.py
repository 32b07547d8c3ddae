"""What another user of the machine can read from programs with default settings."""

import os
import subprocess
import tempfile
from pathlib import Path

import pytest

from hosts import BIN, ENVIRONMENT, free_port, running, until

KEY, NOBODY = "secret-key", 65534
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")


def as_nobody(script, *arguments):
    command = ["bash", "-c", script, "bash", *arguments]
    return subprocess.run(command, user=NOBODY, group=0, cwd="/", capture_output=True, text=True, timeout=60).stdout


GET = r"""exec 3<>"/dev/tcp/${1%:*}/${1#*:}"; printf 'GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n' "$2" >&3; cat <&3"""


def test_another_user_of_the_same_group_can_read_nothing():
    with tempfile.TemporaryDirectory() as name:
        folder, address = Path(name), f"127.0.0.1:{free_port()}"
        # The folders exist already, and are open to the group.
        for path in (folder, folder / "agent", folder / "alone", folder / "alone/states"):
            path.mkdir(exist_ok=True)
            path.chmod(0o775)
        worker, variables = f"{BIN / 'probe'} account first", ENVIRONMENT | {"XDG_STATE_HOME": name}

        def odeon(*arguments):
            return subprocess.run([BIN / "odeon", *arguments], env=variables, capture_output=True, text=True)

        flags = ["--bootstrap", "--listen=127.0.0.1:0", "--http", address, "--data", folder / "agent"]
        with (
            running(BIN / "odeon", "agent", *flags, "--worker", worker) as agent,
            running(BIN / "odeon", "dev", "--hosts=2", worker, XDG_STATE_HOME=name) as dev,
        ):
            dashboard = next(line for line in dev.stdout if "The dashboard is at" in line)
            for target in ["--agent", folder / "agent/agent.sock"], ["--host", "h2"]:
                ask = [*target, "ask", f"probe.account/{KEY}", "Pay", '{"cents": 5}']
                until(lambda ask=ask: odeon(*ask).returncode == 0)
            for data in {"ODEON_DATA": str(folder / "alone")}, {}:
                subprocess.run([*worker.split(), "5"], cwd=folder, env=variables | data, check=True, timeout=60)

            exposed = "( -type f -readable -o -type s -writable -o -name *ann* )"
            assert as_nobody('set -f; find -L "$1" $2', name, exposed) == ""
            for port in address, dashboard.split("/")[2]:
                for path in "/v1/names", "/v1/logs", "/metrics", f"/v1/actors/probe.account/{KEY}":
                    assert '"kind":"other_user"' in as_nobody(GET, port, path)
                assert " 200 " in as_nobody(GET, port, "/healthz")
                own = subprocess.run(["bash", "-c", GET, "bash", port, "/v1/names"], capture_output=True, text=True)
                assert KEY in own.stdout
            children = " ".join(path.read_text() for path in Path(f"/proc/{dev.pid}/task").glob("*/children")).split()
            processes = [f"/proc/{pid}/{file}" for pid in (agent.pid, *children) for file in ("cmdline", "environ")]
            shown = as_nobody('cat "$@"', *processes)
            assert "--join" in shown and "odeon1-" not in shown

"""Runs the programs of the README and the tutorial. The first line of each names its file."""

import json
import re
import subprocess
import sys
import urllib.request

import pytest

from hosts import ENVIRONMENT, ROOT, dev_cluster, free_port, is_listening, running, until


@pytest.fixture
def folder(tmp_path):
    for page in ("README.md", "docs/python.md", "docs/tasks.md", "docs/tables.md", "docs/streams.md"):
        for code in re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL):
            (tmp_path / re.match(r"# (\w+\.py)\n", code)[1]).write_text(code)
    return tmp_path


def python(folder, *arguments, **variables):
    return subprocess.check_output(
        [sys.executable, *arguments], cwd=folder, env={**ENVIRONMENT, **variables}, text=True
    )


def test_the_programs_pass_their_test_and_the_type_checker(folder):
    assert "1 passed" in python(folder, "-m", "pytest")
    (folder / "inferred.py").write_text(
        "from typing import assert_type\nfrom client import cart\nfrom shop import Add\n"
        "assert_type(cart.blocking.ask(Add('tea')), int)\nAdd(1)  # type: ignore[arg-type]\n"
    )
    assert "Success" in python(folder, "-m", "mypy", "--strict", ".")


def test_the_programs_run_under_an_agent(folder):
    with dev_cluster(folder / "counter.py", folder / "shop.py", folder / "scores.py", folder / "room.py") as cluster:
        line = {"sender": "ann", "text": "hi" * 30_000}
        for _ in range(9):
            cluster.odeon("ask", "app.room/a", "Say", json.dumps({"line": line}))
        assert cluster.odeon("ask", "app.room/a", "History", '{"before": 2}') == [[1, line], [0, line]]
        assert cluster.odeon("state", "rows", "app.room/a", "--limit", "1")["rows"] == [{"key": 0, "value": line}]
        assert [cluster.odeon("ask", "app.scores/a", "Score", '{"text": "tea"}') for _ in range(2)] == [3, 3]
        assert cluster.odeon("ask", "counter.counter/a", "Add", '{"by": 2}') == 2
        assert cluster.odeon("ask", "shop.cart/grace", "Add", '{"item": "tea", "quantity": 2}') == 2
        assert python(folder, "client.py", ODEON_AGENT=cluster.socket) == "3\n"


def test_the_web_service_runs_standalone(folder):
    port = free_port()
    with running(sys.executable, "web.py", cwd=folder, WEB_ADDRESS=f"127.0.0.1:{port}"):
        until(lambda: is_listening(port))
        assert json.load(urllib.request.urlopen(f"http://127.0.0.1:{port}/carts/ada")) == {}


def test_the_countdown_is_streamed(folder):
    assert python(folder, "countdown.py").split() == ["3", "2", "1"]

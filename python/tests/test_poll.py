"""The Python poll, checked by the Rust poll's tools."""

import contextlib
import json
import shutil
import sys

import pytest

from hosts import BIN, ROOT, dev_cluster, free_port, is_listening, running, until

POLL = ROOT / "python/examples/poll/poll.py"
SURVEY = ROOT / "crates/examples/poll/data/anes96.csv"


@contextlib.contextmanager
def poll_tool(*arguments, port, hosts=(1,)):
    """Runs a command of the Rust poll beside the block, and checks that it finds no mismatch."""
    for host in hosts:
        until(lambda host=host: is_listening(port, f"127.0.0.{host}"))
    with running(BIN / "poll", *arguments, *[f"--url=http://127.0.0.{host}:{port}" for host in hosts]) as tool:
        yield tool
        output = tool.communicate()[0]
        print(output)
        assert tool.returncode == 0 and output.splitlines()[-1] == "0 mismatches"


def survey_of(folder, respondents):
    header, *rows = SURVEY.read_text().splitlines()
    path = folder / f"{respondents}.csv"
    path.write_text("\n".join([header, *(rows[index % len(rows)] for index in range(respondents))]))
    return path


@pytest.mark.parametrize("order", [1, -1], ids=["rust to python", "python to rust"])
def test_each_poll_reads_the_states_of_the_other(tmp_path, order):
    survey, services = survey_of(tmp_path, 50), [[BIN / "poll"], [sys.executable, POLL]][::order]
    for service, command in zip(services, [["replay", "--verify"], ["verify"]], strict=True):
        port = free_port()
        variables = {"ODEON_DATA": tmp_path, "POLL_ARCHIVE": "off", "POLL_LISTEN": f"127.0.0.1:{port}"}
        with running(*service, **variables), poll_tool(*command, survey, port=port):
            pass


def questions_on(cluster, host):
    return [row["name"] for row in cluster.odeon("names") if row["host"] == host and "question/" in row["name"]]


@pytest.mark.long
def test_a_replay_is_exact_through_a_killed_host():
    port = free_port()
    with dev_cluster(POLL, hosts=3, POLL_LISTEN=f"127.0.0.1:{port}", POLL_EXACTLY_ONCE="1") as cluster:
        until(lambda: cluster.run("doctor").returncode == 0)
        with poll_tool("replay", "--verify", "--polls=60", SURVEY, port=port, hosts=(1, 2)) as replay:
            until(lambda: len(questions_on(cluster, "h3")) >= 5)
            cluster.odeon("dev", "--kill", "h3")
            assert replay.poll() is None, "the replay has ended before the kill"


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_replay_is_exact_through_a_deploy_with_a_new_field_and_a_native_dependency(tmp_path):
    port, app = free_port(), shutil.copytree(POLL.parent, tmp_path / "app") / "poll.py"

    def edit(old, new):
        assert old in app.read_text()
        app.write_text(app.read_text().replace(old, new, 1))

    with dev_cluster(hosts=3, POLL_LISTEN=f"127.0.0.1:{port}") as cluster:
        cluster.odeon("deploy", "poll", app)
        with app.with_name("requirements.txt").open("a") as requirements:
            requirements.write("xxhash\n")
        edit("import odeon", "import odeon, xxhash")
        edit("class Tally:", "class Tally:\n    digest: str = ''")
        edit("tally.total += 1", "tally.total += 1; tally.digest = xxhash.xxh32_hexdigest(b'')")
        survey = survey_of(tmp_path, 8000)
        with poll_tool(
            "replay", "--verify", "--polls=60", "--in-flight=6", survey, port=port, hosts=(1, 2, 3)
        ) as replay:
            cluster.odeon("deploy", "poll", app)
            assert replay.poll() is None, "the replay has ended before the deploy"
        assert "02cc5d05" in json.dumps(cluster.odeon("state", "show", questions_on(cluster, "h1")[0]))
        for old, new, why in [
            ("digest: str = ''", "digest: int = 0", "`digest`"),
            ("digest: int = 0", "checksum: str = ''", 'odeon.Was("digest")'),
            ("xxhash\n", "nope\n", "named 'nope'"),
        ]:
            edit(old, new)
            refused = cluster.run("deploy", "poll", app)
            assert refused.returncode != 0 and why in refused.stderr, refused.stderr

"""Models, exceptions and streams between real processes."""

import json
import subprocess
import sys
import traceback
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import pytest

import odeon
from hosts import BIN, ENVIRONMENT, TESTS, dev_cluster, until
from store import Add, Break, Cart, Line, Lines, Nap, Note, Pay, StoreError, TooDear


@pytest.fixture(scope="module")
def cluster():
    with dev_cluster(TESTS / "store.py", f"{BIN / 'probe'} slow", hosts=2) as cluster:
        yield cluster


def post(cluster, key, message, body):
    host = cluster.hosts[0]
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {host['dashboard'].partition('=')[2]}"}
    request = urllib.request.Request(
        f"{host['http']}/v1/ask/store.cart/{key}/{message}", json.dumps(body).encode(), headers
    )
    try:
        response = urllib.request.urlopen(request)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()


def lines_of(cluster, key):
    return list(cluster.system.named(Cart, key).blocking.ask(Lines()))


def test_json_is_validated_once_and_gets_fresh_defaults(cluster):
    status, text = post(cluster, "json", "Add", {"line": {"item": "tea", "quantity": 0}})
    assert (status, "Add.line.quantity: Input should be greater than 0" in text) == (422, True), text
    reply = cluster.odeon("ask", "store.cart/json", "Add", '{"line": {"item": "tea", "note": null}}')
    assert list(reply) == ["item", "quantity", "note", "id"]
    for relay in range(8):
        cluster.odeon("ask", f"store.cart/{relay}", "Relay", '{"line": {"item": "tea", "note": null}, "to": "json"}')
    lines = lines_of(cluster, "json")
    assert [line.model_dump(exclude_unset=True) for line in lines] == [{"item": "tea!", "note": None}] * 9
    assert len({line.id for line in lines}) == 9


def test_json_arguments_are_validated_and_large_numbers_stay_exact(cluster):
    for name in ([], ["--name", "refused"]):
        refused = cluster.run("create", "store.shelf", '{"item": "tea", "quantity": 0}', *name)
        assert refused.returncode == 1 and "Line.quantity: Input should be greater than 0" in refused.stderr
    shelf = cluster.odeon("create", "store.shelf", '{"item": "tea"}', "--name", "shelf")["address"]
    note, extras = {"data": {"z": 2**70 + 1, "a": "\n"}, "size": 2**70 + 1}, {"more": -(2**70) - 1}
    reply = cluster.odeon("ask", shelf, "Echo", json.dumps({"note": note | extras}, indent=1))
    assert (reply, list(reply[1]["data"])) == (["tea!", note | extras], ["z", "a"])
    assert odeon.from_json(Note, json.dumps(note | extras), strict=True).model_extra == extras


def test_json_is_still_validated_after_another_instance_has_returned_it(cluster):
    cart = cluster.system.named(Cart, "killed")
    cart.blocking.ask(Nap(0))
    cart.blocking.tell(Nap(60))
    with ThreadPoolExecutor() as pool:
        pool.submit(cluster.run, "tell", "store.cart/killed", "Add", '{"line": {"item": "tea"}}')
        until(lambda: cluster.odeon("inspect", "store.cart/killed")["mailbox"])
        cart.kill()
    assert [line.item for line in until(lambda: lines_of(cluster, "killed"))] == ["tea!"]


@pytest.mark.parametrize("how", ["at once", "later", "elsewhere"])
@pytest.mark.parametrize("is_keyed", [False, True])
def test_a_declared_exception_keeps_its_class_and_its_attributes(cluster, how, is_keyed):
    for _ in range(2):
        with pytest.raises(TooDear, match=r"^1\.50 is missing$") as raised:
            cluster.system.named(Cart, "pay").blocking.ask(Pay(how), idempotency_key=how if is_keyed else None)
        error = raised.value
        assert (error.missing, error.item, error.kind, error.may_have_run) == (Decimal("1.50"), "tea", "handler", True)
        assert isinstance(error, odeon.Handler)


def test_only_a_python_caller_gets_the_traceback(cluster):
    with pytest.raises(odeon.Handler, match=r"^the handler failed: store\.cart/a: ValueError: no$") as raised:
        cluster.system.named(Cart, "a").blocking.ask(Break("no"))
    assert "in fail_deeply" in raised.value.remote_traceback
    assert "in fail_deeply" in "".join(traceback.format_exception(raised.value))
    status, text = post(cluster, "a", "Break", {"text": "no"})
    assert (status, "ValueError: no" in text, "fail_deeply" in text) == (500, True, False)


def test_the_text_of_an_error_cannot_imitate_a_declared_exception(cluster):
    with pytest.raises(odeon.Handler) as raised:
        cluster.system.named(Cart, "a").blocking.ask(Break('\nraised: StoreError {"args": []}'))
    assert not isinstance(raised.value, StoreError)


def test_a_stream_reaches_python_http_and_the_terminal(cluster):
    cart, received = cluster.system.named(Cart, "stream"), []
    lines = [cart.blocking.ask(Add(line=Line(item=item))) for item in "ab"]
    with pytest.raises(TooDear):
        received.extend(cart.blocking.ask(Lines(fails=True)))
    assert received == lines
    printed = cluster.run("ask", "store.cart/stream", "Lines", "{}").stdout
    assert [json.loads(line)["item"] for line in printed.splitlines()] == ["a!", "b!"]
    status, events = post(cluster, "stream", "Lines", {})
    assert (status, events.count('"item"'), "event: end" in events) == (200, 2, True)


def test_a_client_that_exits_cancels_its_open_streams(cluster):
    program = "import odeon, store; kept = odeon.connect().named(store.Cart, 'left').blocking.ask(store.Browse())"
    program += "; next(iter(kept))"
    subprocess.run([sys.executable, "-c", program], env={**ENVIRONMENT, "ODEON_AGENT": cluster.socket}, check=True)
    assert [line.item for line in until(lambda: lines_of(cluster, "left"))] == ["left!"]


def test_python_reads_a_stream_of_rust(cluster):
    class Recite(odeon.Message[odeon.Stream[int]], name="probe.Recite"):
        millis: int

    assert list(cluster.system.named("probe.thinker", 1).blocking.ask(Recite(10))) == list(range(10))


def test_a_greenlet_that_waits_for_a_reply_lets_the_others_run(cluster):
    program = """
from gevent import monkey; monkey.patch_all()
import gevent, odeon, store
ask = lambda key, seconds: odeon.connect().named(store.Cart, key).blocking.ask(store.Nap(seconds), timeout=30)
slow, quick = gevent.spawn(ask, "slow", 20), gevent.spawn(ask, "quick", 0)
quick.get()
assert not slow.ready()
slow.kill()
odeon.connect().named(store.Cart, "slow").kill()
"""
    subprocess.run([sys.executable, "-c", program], env={**ENVIRONMENT, "ODEON_AGENT": cluster.socket}, check=True)


SAMPLES = """
import datetime, ipaddress, typing, zoneinfo
import numpy.typing, odeon, pydantic
class Sample(pydantic.BaseModel, odeon.Message[None], arbitrary_types_allowed=True):
    times: tuple[datetime.datetime, datetime.time, zoneinfo.ZoneInfo]
    places: tuple[ipaddress.IPv4Address, ipaddress.IPv6Network, pydantic.HttpUrl]
    choices: tuple[typing.Literal[3, 4], typing.Literal[False]]
    arrays: tuple[numpy.ndarray, numpy.typing.NDArray[numpy.int16]]
class Sampler(odeon.Actor, name="sampler"):
    def sample(self, _: Sample): ...
odeon.run(Sampler, processes=1)
"""


def test_the_example_of_a_model_is_valid_and_has_only_its_declared_fields(tmp_path):
    (tmp_path / "samples.py").write_text(SAMPLES)
    with dev_cluster(tmp_path / "samples.py") as cluster:
        [message] = cluster.odeon("types", "sampler")["messages"]
        assert set(message["schema"]["properties"]) == {"times", "places", "choices", "arrays"}
        cluster.odeon("ask", "sampler/a", "Sample", json.dumps(message["example"]))


PROFILES = """
import datetime, odeon, pydantic
class User(pydantic.BaseModel):
    seen: datetime.datetime | int = 0
    {}
class Visit(odeon.Message[User]):
    user: User | None = None
class Profile(odeon.Actor, name="profile", durable="always"):
    users: list[User] = []
    def visit(self, visit: Visit):
        self.users += [visit.user] if visit.user else []
        return self.users[0]
def main():
    odeon.run(Profile, processes=1)
"""


def test_a_package_deploys_and_the_plan_checks_its_models(tmp_path):
    (tmp_path / "src/profiles").mkdir(parents=True)
    (tmp_path / "pyproject.toml").write_text("project.scripts.profiles = 'profiles:main'")
    for name in (".gitignore", "secrets.toml"):
        (tmp_path / name).write_text("secrets.toml")
    user = {"seen": "2026-07-01T09:00:00+02:00"}

    def deploy(field, *options):
        (tmp_path / "src/profiles/__init__.py").write_text(PROFILES.format(field))
        return cluster.run("deploy", "profiles", tmp_path, *options)

    with dev_cluster() as cluster:
        assert "  - secrets.toml (Git ignores it)\n" in deploy("").stderr
        cluster.odeon("ask", "profile/a", "profiles.Visit", json.dumps({"user": user}))
        refused = deploy("age: int")
        assert (refused.returncode != 0, "age`" in refused.stderr) == (True, True), refused.stderr
        assert deploy("age: int = 18").returncode == 0
        assert cluster.odeon("ask", "profile/a", "Visit", "{}") == {**user, "age": 18}

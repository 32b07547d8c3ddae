"""The example in `python/examples/assistant`, with a mock as its model."""

import contextlib
import shutil
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import httpx
import pytest

import mock_model
from assistant import create_app
from browser import ENTER, chromium
from hosts import ENVIRONMENT, ROOT, dev_cluster, free_port, until
from odeon.testing import TestSystem
from sessions import ANSWER_CHARS_MAX, Follow, Session, Turn, prompt


@pytest.fixture
def model(monkeypatch):
    """Gives the `answers` in order, and records the `prompts`."""
    model = SimpleNamespace(answers=[], prompts=[])
    with mock_model.server(0, lambda prompt: model.prompts.append(prompt) or model.answers.pop(0)) as server:
        model.url = f"http://127.0.0.1:{server.server_port}/v1"
        monkeypatch.setenv("OPENAI_BASE_URL", model.url)
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        yield model
        server.shutdown()


@contextlib.asynccontextmanager
async def service():
    async with TestSystem(strict=True) as system:
        transport = httpx.ASGITransport(create_app(system))
        async with httpx.AsyncClient(transport=transport, base_url="http://test/sessions/a") as client:
            yield system, client


async def say(client, number, question):
    return (await client.post("turns", json={"number": number, "question": question})).status_code


def pausing(first, resume=None, rest=""):
    yield first
    if resume is None or not resume.wait(200):
        raise ConnectionError
    yield rest


async def test_a_question_takes_effect_once_and_the_model_gets_the_history(model):
    model.answers += [pausing("Hel", resume := threading.Event(), "lo\u2028"), ["Bye"]]
    async with service() as (system, client):
        assert (await client.get("turns")).json() == []
        sent = [(0, "Hi"), (0, "Hi"), (0, "Other"), (1, "Early"), (1, "")]
        assert [await say(client, *one) for one in sent] == [202, 202, 409, 409, 422]
        not_a_number = await client.post(
            "turns", content='{"number": NaN}', headers={"Content-Type": "application/json"}
        )
        assert not_a_number.status_code == 422
        stream = await system.named(Session, "a").ask(Follow(0))
        assert (await anext(stream)).text == "Hel"
        resume.set()
        assert not any([token.is_first async for token in stream])
        await system.crash(system.named(Session, "a"))
        assert [await say(client, number, "More") for number in (2, 1)] == [409, 202]
        await system.settle()
        assert [turn["answer"] for turn in (await client.get("turns")).json()] == ["Hello\u2028", "Bye"]
    assert [[one["content"] for one in sent] for sent in model.prompts] == [["Hi"], ["Hi", "Hello\u2028", "More"]]


@pytest.mark.parametrize(
    ("answers", "answer", "error"),
    [
        pytest.param([429, pausing("Half"), ["Whole"]], "Whole", None, id="retried"),
        pytest.param([401], None, "401 Unauthorized", id="refused"),
        pytest.param([503] * 5, None, "503", id="down"),
        pytest.param([["😀" * 5000] * 9], "😀" * ANSWER_CHARS_MAX, "too long", id="endless"),
        pytest.param([["Cut", {"delta": None, "finish_reason": "length"}]], "Cut", "limit", id="length"),
        pytest.param([["Cut", {"finish_reason": "content_filter"}]], "Cut", "filter", id="filtered"),
        pytest.param([[{"delta": {"refusal": "No."}}]], "", "refused: No.", id="refusal"),
        pytest.param([[{"delta": None}, "Whole", {"finish_reason": "stop"}]], "Whole", None, id="null"),
        pytest.param([(429, "3600")], None, "in 60 minutes", id="long delay"),
        pytest.param([(429, "Fri, 01 Jan 2100 00:00:00 GMT")], None, "Try again in", id="date"),
    ],
)
async def test_every_turn_gets_an_outcome(model, answers, answer, error):
    model.answers += answers
    async with service() as (system, client):
        await say(client, 0, "😀" * 4000)
        await system.advance("1m")
        [turn] = (await client.get("turns")).json()
    assert (turn["answer"], len(model.prompts)) == (answer, len(answers))
    assert error in turn["error"] if error else turn["error"] is None


async def test_the_next_attempt_waits_as_long_as_the_model_asks(model, monkeypatch):
    delays = []

    async def sleep(seconds):
        delays.append((seconds, len(model.prompts)))

    monkeypatch.setattr("model.asyncio", SimpleNamespace(sleep=sleep))
    model.answers += [(429, "30"), ["Whole"]]
    async with service() as (system, client):
        await say(client, 0, "Hi")
        await system.advance("1m")
        assert (await client.get("turns")).json()[0]["answer"] == "Whole"
    assert delays == [(30, 1)]


def test_a_long_conversation_sends_only_its_latest_turns():
    turns = [Turn(number=number, question=str(number), answer="a" * 20_000) for number in range(5)]
    assert [message["content"] for message in prompt(turns, "new")[::2]] == ["3", "4", "new"]


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_conversation_on_a_page_survives_a_killed_host_and_deployments(model, tmp_path):
    source, port = shutil.copytree(ROOT / "python/examples/assistant", tmp_path / "assistant"), free_port()
    questions, answers, at_the_end, bundle = [], [], threading.Event(), tmp_path / "assistant.bundle"

    def pack():
        """It runs before a question, because packing can take longer than the assistant waits for a token."""
        (source / "version").write_text(str(len(questions)))
        subprocess.run([sys.executable, "-m", "odeon.bundle", source, bundle], env=ENVIRONMENT, check=True)

    def deploy(program, *options):
        return cluster.odeon("deploy", "assistant", program, *options)["version"]

    def ask(question, *attempts):
        model.answers += attempts
        questions.append(question)
        until(lambda: page.texts("#send:enabled"))
        page.type("input", question + ENTER)

    def shows(text, is_complete=False):
        expected = ([*answers, text], not is_complete)
        until(lambda: (page.texts(".answer"), bool(page.texts("[aria-busy=true]"))) == expected)
        answers.extend([text] * is_complete)

    variables = {"OPENAI_BASE_URL": model.url, "ASSISTANT_LISTEN": f"127.0.0.1:{port}"}
    with dev_cluster(hosts=3, **variables) as cluster, chromium() as page, ThreadPoolExecutor() as pool:
        deploy(source)
        page.open(f"http://127.0.0.1:{port}/#ada")
        ask("Is <b>this</b> shown as text?", ["Yes, and so is ", "<img src=x>."])
        shows("Yes, and so is <img src=x>.", is_complete=True)

        holder = cluster.odeon("inspect", "assistant.session/ada")["host"]
        page.open(f"http://127.0.0.{3 if holder == 'h2' else 2}:{port}/#ada")
        resume = threading.Event()
        ask("What if your host dies?", pausing("Then I ", at_the_end), pausing("Another host ", resume, "answers."))
        shows("Then I ")
        cluster.odeon("dev", "--kill", holder)
        shows("Another host ")
        resume.set()
        shows("Another host answers.", is_complete=True)
        cluster.odeon("dev", "--restart", holder)

        pack()
        resume = threading.Event()
        ask("And if I deploy now?", pausing("The old version ", resume, "finishes this answer."))
        shows("The old version ")
        deploying = pool.submit(deploy, bundle, "--grace=2m")
        until(lambda: "task" in cluster.run("deployments").stdout, seconds=180)
        resume.set()
        shows("The old version finishes this answer.", is_complete=True)
        assert deploying.result() == 2

        pack()
        resume = threading.Event()
        ask("And without a grace period?", pausing("I am ", at_the_end), pausing("The new version ", resume, "does."))
        shows("I am ")
        assert deploy(bundle, "--grace=0s") == 3
        shows("The new version ")
        page.screenshot("assistant")
        resume.set()
        shows("The new version does.", is_complete=True)

        page.call("POST", "/refresh")
        until(lambda: (page.texts(".question"), page.texts(".answer")) == (questions, answers))
        at_the_end.set()
    assert [len(sent) for sent in model.prompts] == [1, 3, 3, 5, 7, 7]

"""Checks the Python examples of the README and the manual. `-k state.md` selects one page.

The examples of a page form one module. A block whose first line is `# name.py` begins a new file of that name. Every
file has to pass `mypy --strict`, and Odeon has to accept its actor classes. Its `test_*` functions and its
`async def main()` are run.
"""

import json
import re
import subprocess
import sys
import textwrap
import urllib.request

import pytest

from hosts import ENVIRONMENT, ROOT, dev_cluster, free_port, is_listening, running, until

# test_thespian_programs.py runs the programs of the first, and the second is generated.
EXCLUDED = ("thespian.md", "python-api.md")
PAGES = [
    page
    for page in (ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md")))
    if page.name not in EXCLUDED and "```python" in page.read_text()
]
BLOCK = re.compile(r"^( *)```python\n(.*?)^\1```", re.DOTALL | re.MULTILINE)

# A file with none of these is only type-checked, because importing a client would need an agent.
RUNNABLE = re.compile(r"^(async def main\(|(async )?def test_|class .*\bActor\b)", re.MULTILINE)
EXTRA_TEST = """
def test_the_actor_classes_and_main():
    import asyncio, inspect, odeon
    from odeon._definition import definition_of

    for value in list(globals().values()):
        if inspect.isclass(value) and issubclass(value, odeon.Actor) and value._odeon_options:
            definition_of(value)
    if inspect.iscoroutinefunction(globals().get("main")):
        asyncio.run(main())
"""


def files_of(page):
    """Returns the code of each file. It keeps the line numbers of the page, so that errors point to the page."""
    text = page.read_text()
    files = {}
    name = "example.py"
    for block in BLOCK.finditer(text):
        code = textwrap.dedent(block[2])
        if named := re.match(r"# (\w+\.py)\n", code):
            name = named[1]
            assert name not in files, f"{page.name} has two files with the name {name}"
        earlier = files.get(name, "")
        gap = text.count("\n", 0, block.start(2)) - earlier.count("\n")
        files[name] = earlier + "\n" * gap + code
    return files


def write(folder, files):
    folder.mkdir(exist_ok=True)
    for name, code in files.items():
        (folder / name).write_text(code)
    return folder


def python(folder, *arguments, **variables):
    command = [sys.executable, *arguments]
    done = subprocess.run(command, cwd=folder, env={**ENVIRONMENT, **variables}, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def package_of(page):
    return "page_" + re.sub(r"\W", "_", str(page.relative_to(ROOT)))


def as_package(files):
    """Makes the imports between the files relative, because several pages can have a file of the same name."""
    siblings = "|".join(name.removesuffix(".py") for name in files)
    package = {"__init__.py": ""}
    for name, code in files.items():
        code = re.sub(rf"(?m)^from ({siblings}) import", r"from .\1 import", code)
        package[name] = re.sub(rf"(?m)^import ({siblings})$", r"from . import \1", code)
    return package


@pytest.fixture(scope="module")
def type_errors(request, tmp_path_factory):
    """Checks all selected pages in one run of mypy, which is much quicker than one run for each."""
    folder = tmp_path_factory.mktemp("types")
    selected = [item.callspec.params["page"] for item in request.session.items if "type_errors" in item.fixturenames]
    packages = [write(folder / package_of(page), as_package(files_of(page))) for page in selected]
    # From the root, it shares its settings and its cache with the check of the package.
    done = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", *packages], cwd=ROOT, capture_output=True, text=True
    )
    assert done.returncode in (0, 1) and not done.stderr, done.stdout + done.stderr
    errors = [line for line in done.stdout.splitlines() if ": error: " in line]
    assert all(folder.name in line for line in errors), done.stdout
    return errors


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_the_examples(page, type_errors, tmp_path):
    errors = [line for line in type_errors if f"{package_of(page)}/" in line]
    assert not errors, "\n".join(errors)
    files = files_of(page)
    assert files, "no block was recognized"
    runnable = {name: code + EXTRA_TEST for name, code in files.items() if RUNNABLE.search(code)}
    if runnable:
        python(write(tmp_path, files | runnable), "-m", "pytest", "-q", *runnable, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")


def test_the_type_checker_infers_replies_and_checks_messages(tmp_path):
    code = (
        "from typing import assert_type\nfrom client import cart\nfrom shop import Add\n"
        "assert_type(cart.blocking.ask(Add('tea')), int)\nAdd(1)  # type: ignore[arg-type]\n"
    )
    write(tmp_path, files_of(ROOT / "docs/python.md") | {"inferred.py": code})
    python(ROOT, "-m", "mypy", "--strict", *(tmp_path / name for name in ("inferred.py", "client.py", "shop.py")))


def test_the_programs_run_under_an_agent(tmp_path):
    programs = {"counter.py": "README.md", "shop.py": "docs/python.md", "room.py": "docs/state.md"}
    programs |= {"scores.py": "docs/tasks.md", "client.py": "docs/python.md"}
    write(tmp_path, {name: files_of(ROOT / page)[name] for name, page in programs.items()})
    with dev_cluster(*(tmp_path / name for name in programs if name != "client.py")) as cluster:
        line = {"sender": "ann", "text": "hi" * 30_000}
        for _ in range(9):
            cluster.odeon("ask", "app.room/a", "Say", json.dumps({"line": line}))
        assert cluster.odeon("ask", "app.room/a", "History", '{"before": 2}') == [[1, line], [0, line]]
        assert cluster.odeon("state", "rows", "app.room/a", "--limit", "1")["rows"] == [{"key": 0, "value": line}]
        assert [cluster.odeon("ask", "app.scores/a", "Score", '{"text": "tea"}') for _ in range(2)] == [3, 3]
        assert cluster.odeon("ask", "counter.counter/a", "Add", '{"by": 2}') == 2
        assert cluster.odeon("ask", "shop.cart/grace", "Add", '{"item": "tea", "quantity": 2}') == 2
        assert python(tmp_path, "client.py", ODEON_AGENT=cluster.socket) == "3\n"


def test_the_first_actor_keeps_its_count_in_its_second_version(tmp_path):
    versions = files_of(ROOT / "docs/start.md")
    program = tmp_path / "counter.py"
    visits = "counter.counter/visits"
    with dev_cluster() as cluster:
        program.write_text(versions["example.py"])
        cluster.odeon("deploy", "counter", program)
        assert cluster.odeon("ask", visits, "Add", '{"by": 3}') is None
        program.write_text(versions["counter.py"])
        cluster.odeon("deploy", "counter", program)
        cluster.odeon("ask", visits, "Add", '{"by": 4}')
        assert cluster.odeon("ask", visits, "Count") == 7
        assert cluster.odeon("ask", visits, "Largest") == 4


def test_the_web_service_runs_standalone(tmp_path):
    port = free_port()
    code = files_of(ROOT / "docs/web.md")["blog.py"]
    assert ":8080" in code
    write(tmp_path, {"blog.py": code.replace(":8080", f":{port}")})
    with running(sys.executable, "blog.py", cwd=tmp_path):
        until(lambda: is_listening(port))
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/hello/changes", timeout=30) as events:
            assert json.load(urllib.request.urlopen(f"http://127.0.0.1:{port}/hello/like", b"", timeout=30)) == 1
            assert json.loads(events.readline().removeprefix(b"data: ")) == {"likes": 1}

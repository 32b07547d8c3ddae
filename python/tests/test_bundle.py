"""Builds and runs bundles. The `odeon` package in them is only the bundler, and no test uses a package index."""

import fcntl
import hashlib
import os
import resource
import shutil
import subprocess
import sys
import zipfile
from dataclasses import dataclass
from pathlib import Path

import pytest

RUN = "# odeon.run()\n"
TIMEOUT = 120


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def inline(metadata: str) -> str:
    return "".join(f"# {line}\n" for line in ["/// script", *metadata.splitlines(), "///"]) + "\n"


@dataclass
class Workspace:
    root: Path
    app: Path
    output: Path

    def attempt(self, source: str, *options: str, **popen) -> subprocess.CompletedProcess[str]:
        index = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(self.root)}
        index |= {"UV_OFFLINE": "1", "UV_CACHE_DIR": str(self.root / "cache")}
        command = [sys.executable, "-P", "-m", "odeon.bundle", source, str(self.output), *options]
        env = os.environ | index | {"PYTHONPATH": str(self.root / "lib")}
        return subprocess.run(command, cwd=self.app, env=env, capture_output=True, text=True, timeout=TIMEOUT, **popen)

    def build(self, source: str, *options: str) -> bytes:
        built = self.attempt(source, *options)
        assert built.returncode == 0, built.stderr
        return self.output.read_bytes()

    def names(self, prefix: str) -> set[str]:
        with zipfile.ZipFile(self.output) as archive:
            return {name.removeprefix(prefix) for name in archive.namelist() if name.startswith(prefix)}

    def start(self, *arguments: str, **env: str) -> subprocess.Popen[str]:
        command = [sys.executable, "-I", str(self.output), *arguments]
        return subprocess.Popen(command, env=os.environ | env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, *arguments: str, **env: str) -> str:
        return self.start(*arguments, **env).communicate("", TIMEOUT)[0].strip()

    def publish(self, name: str, metadata: str = "", folder: str = "", version: int = 1) -> str:
        """Offers a wheel to pip, and returns its hash. A `.pth` file adds the module's folder to the path."""
        path, info = self.root / f"{name}-{version}-py3-none-any.whl", f"{name}-{version}.dist-info"
        with zipfile.ZipFile(path, "w") as wheel:
            wheel.writestr(f"{folder}{name}.py", "BUNDLED = True\n")
            if folder:
                wheel.writestr(f"{name}.pth", folder)
            wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{metadata}")
            wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
            wheel.writestr(f"{info}/entry_points.txt", f"[console_scripts]\n{name} = {name}:main\n")
            wheel.writestr(f"{info}/RECORD", "")
        return hashlib.sha256(path.read_bytes()).hexdigest()


@pytest.fixture
def space(tmp_path: Path) -> Workspace:
    shutil.copytree(Path(__file__).parents[1] / "odeon" / "bundle", tmp_path / "lib" / "odeon" / "bundle")
    metadata = 'Name: odeon-actors\nVersion: 7\nProvides-Extra: asgi\nRequires-Dist: server; extra == "asgi"\n'
    write(tmp_path / "lib", {"odeon/__init__.py": "BUNDLED = True\n", "odeon_actors-7.dist-info/METADATA": metadata})
    (tmp_path / "my app").mkdir()
    return Workspace(tmp_path, tmp_path / "my app", tmp_path / "my app" / "app.bundle")


def test_the_script_runs_as_main_under_its_own_name(space: Workspace) -> None:
    script = """
import atexit, pathlib, sys, typing, odeon, helper
class Inner: pass
class Outer: inner: "Inner"
def report():
    file = pathlib.Path(sys.modules["__main__"].__file__)
    print(__name__, file.name, sys.argv[1:], typing.get_type_hints(Outer)["inner"].__name__, odeon.BUNDLED)
atexit.register(report)
"""
    write(space.app, {"poll.py": script, "helper.py": ""})
    assert space.build("poll.py").startswith(f"#odeon-bundle 1 python3.{sys.version_info.minor} ".encode())
    assert space.run("--fast", TMPDIR=str(space.root)) == "__main__ poll.py ['--fast'] Inner True"
    assert not list(space.root.glob("odeon-bundle-*"))


def test_a_script_brings_only_the_modules_and_packages_that_it_imports(space: Workspace) -> None:
    wanted = {"app.py": "import secrets, one", "one.py": "def f():\n from shop.cart import x", "two.py": "import one"}
    wanted |= {"shop/cart.py": "import two", "shop/page.html": "", "shop/template.py": "{% not python %}"}
    write(space.app, wanted | {"other.py": "", "notes.txt": "", "secrets/key": "", "shop/.env": ""})
    space.build("app.py")
    assert space.names("app/") == set(wanted)


def test_a_folder_is_packed_reproducibly_without_private_files(space: Workspace) -> None:
    wanted = {"app.py": RUN, "data/page.html": "", "pyproject.toml": "tool.odeon.exclude = ['*.log', 'data/raw/']"}
    private = [".env", ".git/HEAD", "env/pyvenv.cfg", "__pycache__/a.pyc", "data/a.log", "data/raw/a"]
    write(space.app, wanted | dict.fromkeys(private, ""))
    first = space.build(".")
    assert space.names("app/") == set(wanted)
    os.utime(space.app / "app.py", (1, 1))
    assert space.build(".") == first
    write(space.app, {"data/page.html": "new"})
    assert space.build(".") != first


def test_a_folder_can_name_its_script_and_keeps_executables(space: Workspace) -> None:
    script = "import os, sys; os.execv(sys.path[0] + '/tool', ['tool'])"
    write(space.app, {"pyproject.toml": "tool.odeon.script = './src/a.py'", "src/a.py": script})
    write(space.app, {"src/tool": "#!/bin/sh\necho ran"})
    (space.app / "src" / "tool").chmod(0o700)
    space.build(".")
    assert space.run(TMPDIR=str(space.root)) == "ran"


def test_dependencies_are_bundled_reproducibly_and_odeon_is_not_fetched(space: Workspace) -> None:
    space.publish("server")
    # The host has a package of this name too.
    space.publish("pytest", "Requires-Dist: odeon-actors[asgi]>=7\n")
    write(space.app, {"app.py": "import pytest, server; print(pytest.BUNDLED)"})
    write(space.app, {"pyproject.toml": "project.dependencies = ['pytest']"})
    assert space.build("app.py") == space.build("app.py")
    assert space.run() == "True"
    assert not space.names("site/bin/")
    space.build("app.py", "--no-dependencies")
    assert {name.partition("/")[0] for name in space.names("site/")} == {"odeon", "odeon_actors-7.dist-info"}


def test_a_folder_from_a_bundled_pth_file_precedes_the_hosts_packages(space: Workspace) -> None:
    space.publish("pytest", folder="vendored/")
    write(space.app, {"app.py": "import pytest; print(pytest.BUNDLED)", "requirements.txt": "pytest"})
    space.build("app.py")
    assert space.run() == "True"


def test_a_locked_requirements_file_keeps_the_extras_of_odeon(space: Workspace) -> None:
    locked = f"""
Odeon_Actors[asgi]==1 ; python_version >= "3" \\
    --hash=sha256:{"0" * 64}
    # via nothing
server==1 --hash=sha256:{space.publish("server")}
"""
    write(space.app, {"app.py": "", "requirements.txt": "-r locks/all.txt # all", "locks/all.txt": locked})
    space.build("app.py")
    assert "server.py" in space.names("site/")


def test_odeon_is_recognized_in_urls_and_paths(space: Workspace) -> None:
    space.publish("server")
    lines = ["odeon-actors[asgi] @ git+file:///none", "-e git+file:///none#egg=odeon_actors&subdirectory=python"]
    lines += ["dist/odeon_actors-1-cp311-abi3-linux_x86_64.whl", "-c limits.txt"]
    write(space.app, {"app.py": "", "requirements.txt": "\n".join(lines), "limits.txt": "server<2"})
    space.build("app.py")
    assert "server.py" in space.names("site/")


def test_processes_share_one_locked_folder_until_the_machine_restarts(space: Workspace) -> None:
    write(space.app, {"app.py": "import os, sys; print(os.stat(__file__).st_mtime_ns, flush=True); sys.stdin.read()"})
    space.build("app.py")
    folder = space.root / "unpacked" / "hash"
    processes = [space.start(ODEON_UNPACK_DIR=str(folder)) for _ in range(3)]
    assert len({int(process.stdout.readline()) for process in processes if process.stdout}) == 1
    descriptor = os.open(folder, os.O_RDONLY)
    for process in processes:
        with pytest.raises(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        process.communicate("", TIMEOUT)
    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    os.close(descriptor)
    write(folder, {"complete": "an earlier boot", "app/app.py": ""})
    assert space.run(ODEON_UNPACK_DIR=str(folder)).isdigit()


def test_only_a_damaged_folder_is_unpacked_again(space: Workspace) -> None:
    write(space.app, {"app.py": "import os; print(7, os.stat(__file__).st_mtime_ns)"})
    space.build("app.py")
    folder = space.root / "unpacked" / "hash"
    assert space.run(ODEON_UNPACK_DIR=str(folder)) == space.run(ODEON_UNPACK_DIR=str(folder))
    script = folder / "app/app.py"
    for damage in (lambda: script.write_text(script.read_text().replace("7", "6")), script.unlink):
        damage()
        assert space.run(ODEON_UNPACK_DIR=str(folder)).startswith("7 ")


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"app.py": ""}, "no script that calls odeon.run"),
        ({"b.py": RUN}, "several scripts that call odeon.run (app.py, b.py)"),
        ({"pyproject.toml": "["}, "pyproject.toml: "),
        ({"pyproject.toml": "tool.odeon.script = '../a.py'"}, "is not one of the Python files"),
        ({"pyproject.toml": "tool.odeon.exclude = 'data'"}, "`exclude` must be a list"),
        ({"pyproject.toml": "tool.odeon.exlcude = []"}, "has no key `exlcude`"),
        ({"pyproject.toml": "project.dynamic = ['dependencies']"}, "Export them"),
        ({"requirements.txt": "odeon>=0"}, "Write `odeon-actors`"),
        ({"requirements.txt": "-r requirements.txt"}, "includes itself"),
        ({"requirements.txt": "-r none.txt"}, "none.txt"),
        ({"requirements.txt": "unpublished"}, "cannot be installed"),
        ({"app.py": RUN + inline("dependencies = [")}, "the script metadata of app.py: "),
        ({"app.py": RUN + inline("dependencies = 'a'")}, "app.py: `dependencies` must be a list"),
        ({"app.py": RUN + inline("requires-python = '>=3.8, <3.10'")}, "requires Python >=3.8, <3.10"),
        ({"app.py": RUN + "# /// script\n# dependencies = []\n"}, "does not end"),
        ({"app.py": RUN + inline("") + inline("")}, "more than one"),
        ({"requirements.txt": "My.Lib>=1", "pyproject.toml": "tool.uv.sources.my_lib.path = 'a'"}, "has a source"),
        ({"pyproject.toml": "project.dependencies = ['a']\ntool.poetry.dependencies.a.path = 'a'"}, "Export them"),
        ({"pyproject.toml": "project.dependencies = ['a']", "poetry.lock": ""}, "poetry.lock, which is not read"),
        ({"pyproject.toml": "project.dependencies = ['a']\n[[tool.poetry.source]]"}, "Export them"),
        ({"app.py": "", "pyproject.toml": "project.scripts.a = 'gone:main'"}, "is missing or excluded"),
        ({"app.py": "", "pyproject.toml": "project.scripts.a = 3"}, "is not an entry point"),
        ({"app.py": "", "pyproject.toml": "project.scripts = { a = 'app:a', b = 'app:b' }"}, "several entry points"),
        ({"app.bundle": "precious"}, "is not a bundle"),
    ],
)
def test_bad_input_is_explained(space: Workspace, files: dict[str, str], message: str) -> None:
    write(space.app, {"app.py": RUN} | files)
    refused = space.attempt(".")
    assert refused.returncode == 2
    assert message in refused.stderr
    assert space.output.exists() == ("app.bundle" in files)


def test_a_missing_script_a_cycle_of_links_and_a_huge_file_are_refused(space: Workspace) -> None:
    assert "neither a Python script nor a folder" in space.attempt("app.py").stderr
    write(space.app, {"app.py": RUN, "model": ""})
    os.truncate(space.app / "model", 2 << 30)
    assert "app/model is larger than 1024 MiB" in space.attempt(".").stderr
    assert not space.output.exists()
    (space.app / "up").symlink_to("..")
    assert "links to a folder that contains it" in space.attempt(".").stderr


def test_a_link_brings_no_hidden_or_ignored_file_into_the_bundle(space: Workspace) -> None:
    write(space.app, {"app.py": RUN, ".gitignore": "keys\n", "keys/api": "", ".env": "", "notes": ""})
    subprocess.run(["git", "init", "--quiet", space.app], check=True)
    for link, target in {"key": "keys/api", "variables": ".env", "text": "notes"}.items():
        (space.app / link).symlink_to(target)
    left_out = space.attempt(".").stderr
    assert "key (it links to" in left_out and "variables (it links to" in left_out and "text (" not in left_out


def test_a_failed_write_names_the_bundle(space: Workspace) -> None:
    write(space.app, {"app.py": RUN})
    space.build("app.py")
    failed = space.attempt("app.py", preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (1000, 1000)))
    assert f"cannot write {space.output}: File too large" in failed.stderr
    assert not space.output.exists()


def test_a_folder_with_the_name_of_a_standard_module_is_not_packed(space: Workspace) -> None:
    write(space.app, {"app.py": "import secrets\n" + RUN, "secrets/key.pem": "", "secrets/rotate.py": ""})
    space.build("app.py")
    assert space.names("app/") == {"app.py"}


# A package that uv can build by itself.
LIBRARY = """
project = { name = "helper", version = "1" }
build-system = { requires = ["uv_build"], build-backend = "uv_build" }
"""


def uv_project(space: Workspace, dependencies: list[str], settings: str, *, is_inline: bool = False) -> None:
    """Writes a program that prints `helper.BUNDLED`. The published wheels are its only index."""
    text = f"requires-python = '>=3.11'\ndependencies = {dependencies}\n"
    text += f"[tool.uv]\nno-index = true\nfind-links = ['{space.root}']\n{settings}"
    script = "import helper; print(helper.BUNDLED)"
    project = {"app.py": script, "pyproject.toml": f"[project]\nname = 'app'\nversion = '1'\n{text}"}
    write(space.app, {"app.py": inline(text) + script} if is_inline else project)


def lock(space: Workspace, *, is_inline: bool = False) -> None:
    command = [sys.executable, "-m", "uv", "lock", "--offline", "--no-cache", "--python", sys.executable]
    subprocess.run(command + ["--script", "app.py"] * is_inline, cwd=space.app, check=True, timeout=TIMEOUT)


@pytest.mark.parametrize("is_inline", [False, True])
@pytest.mark.parametrize("is_locked", [False, True])
def test_a_uv_source_is_bundled_with_its_latest_code(space: Workspace, is_inline: bool, is_locked: bool) -> None:
    space.publish("helper")
    space.publish("server")
    write(space.root, {"mine/pyproject.toml": LIBRARY})
    source = "sources.helper = { path = '../mine', editable = true }"
    uv_project(space, ["helper", "odeon-actors[asgi]"], source, is_inline=is_inline)
    if is_locked:
        space.publish("odeon_actors", 'Provides-Extra: asgi\nRequires-Dist: server; extra == "asgi"\n')
        lock(space, is_inline=is_inline)
    before = set(space.app.iterdir())
    for value in (1, 2):
        write(space.root, {"mine/src/helper/__init__.py": f"BUNDLED = {value}"})
        assert space.build("app.py") == space.build("app.py")
        shutil.rmtree(space.root / "mine" / "src")
        assert space.run() == str(value)
    expected = {"helper", "helper-1.dist-info", "server.py", "server-1.dist-info", "odeon", "odeon_actors-7.dist-info"}
    assert {name.partition("/")[0] for name in space.names("site/")} == expected
    assert set(space.app.iterdir()) == before | {space.output}


def test_a_uv_lock_fixes_the_versions_and_must_be_current(space: Workspace) -> None:
    space.publish("helper")
    space.publish("linter")
    uv_project(space, ["helper"], "[dependency-groups]\ndev = ['linter']")
    lock(space)
    space.publish("helper", version=2)
    space.build("app.py")
    assert space.names("site/helper-1.dist-info/") and not space.names("site/linter")
    uv_project(space, ["helper>=2"], "")
    refused = space.attempt("app.py")
    assert refused.returncode == 2 and "uv lock" in refused.stderr


def test_a_member_of_a_uv_workspace_uses_the_sources_and_the_lock_of_its_root(space: Workspace) -> None:
    space.publish("helper")
    root = "[tool.uv]\nno-index = true\nworkspace.members = ['my*', 'mine']\nsources.helper.workspace = true"
    write(space.root, {"pyproject.toml": root, "mine/pyproject.toml": LIBRARY})
    write(space.app, {"pyproject.toml": "project = { name = 'app', version = '1', dependencies = ['helper'] }"})
    write(space.app, {"app.py": "import helper; print(helper.BUNDLED)"})
    for value in (1, 2):
        write(space.root, {"mine/src/helper/__init__.py": f"BUNDLED = {value}"})
        space.build("app.py")
        assert space.run() == str(value) and space.names("site/helper/")
        lock(space)


def test_a_uv_source_is_refused_without_uv(space: Workspace, monkeypatch: pytest.MonkeyPatch) -> None:
    space.publish("helper")
    uv_project(space, ["helper"], "sources.helper.path = '../mine'")
    write(space.root, {"lib/uv.py": "raise ImportError"})
    monkeypatch.setenv("PATH", "")
    refused = space.attempt("app.py")
    assert refused.returncode == 2 and "Install uv" in refused.stderr


def test_the_metadata_of_a_script_replaces_that_of_its_folder(space: Workspace) -> None:
    space.publish("helper")
    script = inline("requires-python = '~=3.11, !=3.9.*'\n\ndependencies = ['helper']")
    write(space.app, {"app.py": "\ufeff" + script.replace("\n", " \r\n"), "uv.lock": ""})
    write(space.app, {"pyproject.toml": "project.dependencies = ['unpublished']"})
    space.build("app.py")
    assert "helper.py" in space.names("site/")


@pytest.mark.parametrize("place", ["my app/uv.toml", "uv.toml", "pyproject.toml"])
@pytest.mark.parametrize("is_inline", [False, True])
def test_the_index_of_uv_is_used_for_a_script(space: Workspace, place: str, is_inline: bool) -> None:
    space.publish("helper")
    private = (space.root / place).with_name("private")
    private.mkdir()
    shutil.move(space.root / "helper-1-py3-none-any.whl", private)
    space.publish("helper", version=2)
    write(
        space.root, {place: "[tool.uv]\n" * (place == "pyproject.toml") + "no-index = true\nfind-links = ['private']"}
    )
    script = {"app.py": inline("dependencies = ['helper']")}
    write(space.app, script if is_inline else {"app.py": "", "requirements.txt": "helper"})
    space.build("app.py")
    assert space.names("site/helper-1.dist-info/")


def test_a_subprocess_of_the_interpreter_imports_what_the_program_does(space: Workspace) -> None:
    space.publish("helper", folder="vendored/")
    script = "import subprocess, sys; subprocess.run([sys.executable, '-I', '-m', 'tool'], cwd='/')"
    tool = "import helper, odeon, pytest; print(helper.BUNDLED, odeon.BUNDLED)"
    write(space.app, {"app.py": RUN + script, "tool.py": tool, "requirements.txt": "helper"})
    space.build(".")
    folder = str(space.root / "unpacked" / "hash")
    assert [space.run(), space.run(ODEON_UNPACK_DIR=folder), space.run(ODEON_UNPACK_DIR=folder)] == ["True True"] * 3


def test_a_project_from_uv_init_is_bundled_unedited_with_its_locked_versions(space: Workspace) -> None:
    def uv(*arguments):
        options = ["--offline", "--no-cache", "--python", sys.executable]
        subprocess.run([sys.executable, "-m", "uv", *arguments, *options], cwd=space.app, check=True, timeout=TIMEOUT)

    space.publish("server")
    write(space.app, {"uv.toml": f"no-index = true\nfind-links = ['{space.root}']"})
    uv("init", "--package", "--name", "my-shop")
    uv("init", "--lib", "../helper")
    uv("add", "--no-sync", "server", "../helper")
    space.publish("server", version=2)
    space.build(".")
    assert space.run() == "Hello from my-shop!"
    code = "from importlib.metadata import version\nimport helper\n"
    code += "def main(): print(__name__, version('my-shop'), version('server'), helper.hello())"
    write(space.app, {"src/my_shop/__init__.py": "from .app import main", "src/my_shop/app.py": code})
    assert space.build(".") == space.build(".")
    assert space.run() == "my_shop.app 0.1.0 1 Hello from helper!"


@pytest.mark.parametrize("root", ["", "src/", "python/"])
@pytest.mark.parametrize(
    ("settings", "name"),
    [
        ("", "__main__"),
        ("project.scripts = { migrate = 'shop.types:f', serve = 'shop.app:main' }", "shop.app"),
        ("project.scripts = { a = 'shop.app:f', b = 'shop.app:main' }\ntool.odeon.script = 'b'", "shop.app"),
        ("tool.odeon.script = 'shop.app:main'", "shop.app"),
    ],
)
def test_a_package_starts_without_a_shim(space: Workspace, root: str, settings: str, name: str) -> None:
    code = "import __main__\nfrom . import types\ndef main(): print(__name__, __main__.__spec__.parent)\n"
    package = {"__init__.py": "", "types.py": "", "app.py": RUN + code + "if __name__ == '__main__': main()"}
    write(space.app / root / "shop", package)
    write(space.app, {"pyproject.toml": settings})
    space.build(".")
    assert space.run() == f"{name} shop"


@pytest.mark.parametrize("repository", [None, "my app", ".", "my app/conf"])
@pytest.mark.parametrize("parent_ignores", ["", "my app"])
def test_ignored_files_are_left_out_unless_they_are_included(space: Workspace, repository, parent_ignores) -> None:
    files = ["secrets.toml", ".env", "conf/key.pem", "conf/public", *(f"data/{n}" for n in range(30))]
    rules = {".gitignore": "secrets.toml\ndata", "conf/.gitignore": "*.pem", "../.gitignore": parent_ignores}
    write(space.app, {"app.py": RUN} | rules | dict.fromkeys(files, ""))
    if repository:
        subprocess.run(["git", "init", "--quiet"], cwd=space.root / repository, check=True)
    listed = space.attempt(".").stderr.splitlines()[1:-1]
    assert listed == [f"  - {name} (Git ignores it)" for name in ("data", "secrets.toml", "conf/key.pem")]
    assert space.names("app/") == {"app.py", "conf/public"}
    write(space.app, {"pyproject.toml": "tool.odeon.include = ['data/2?', 'conf', '*env']"})
    space.build(".")
    included = {"pyproject.toml", "conf/key.pem", *(f"data/{n}" for n in range(20, 30))}
    assert space.names("app/") == {"app.py", "conf/public"} | included
    assert space.attempt("app.py").stderr == ""


def test_the_secrets_of_odeon_are_left_out_unless_they_are_included_by_name(space: Workspace) -> None:
    root = Path(__file__).parents[2]
    for name, source in {"a": "tests/data/4/backup", "b": "tests/data/4/export.jsonl"}.items():
        shutil.copy(root / source, space.app / name)
    shutil.copy(root / "crates/transport/golden/secret-voter.txt", space.app / "odeon.secret")
    shutil.copytree(root / "tests/data/4/h1", space.app / "c")
    shutil.copytree(root / "tests/data/4/club-states", space.app / "d")
    secrets = {"http-token": "0" * 64 + "\n", "e.toml": f"token = 'odeon1-member-{'a' * 52}'"}
    secrets |= {"f.toml": "state = 'postgres://me:hush@db/states'"}
    harmless = {"app.py": RUN, "sum": "0" * 64, "form.json": '{"fields":[]}', "readme": "odeon1-voter-..."}
    write(space.app, secrets | harmless | {"pyproject.toml": "tool.odeon.include = ['*', 'b']"})
    assert "odeon.secret (it has a secret)" in space.attempt(".").stderr
    assert space.names("app/") == {*harmless, "pyproject.toml", "b"}

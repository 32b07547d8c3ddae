"""Packs a program and its dependencies into one file for `odeon deploy`.

The same code and dependencies always give the same bundle, so deploying an unchanged program changes nothing. To pack
once and deploy later, or to deploy from a program, run the bundler yourself:

```text
python -m odeon.bundle poll.py poll.bundle
unzip -l poll.bundle
odeon deploy poll poll.bundle
```

# Bundled files

The bundle of a script has the modules and packages beside it that it imports, directly or indirectly. A package
includes its data files. The bundle of a folder has the files in the folder.

Every host and every backup gets the bundle, even with `--dry-run`. These files are therefore left out:

- Names that begin with a dot, such as `.env` and `.git`.
- Virtualenvs, `__pycache__`, folders with a `CACHEDIR.TAG`, and other bundles.
- Files that Git ignores. A project with a `.gitignore` needs Git, but no repository.
- Odeon's backups, exports and data directories, and files with one of its tokens or secrets in their first 64 KiB.

The command lists the last two kinds. To bundle an ignored file, add it to `include` under `[tool.odeon]` in
`pyproject.toml`. Hidden files and Odeon's own files need their exact name there, because a pattern does not include
them. Symbolic links are followed, unless they lead to a hidden or ignored file.

A bundle can have 1 GiB and 65,535 files.

# Entry point

Unless `script` under `[tool.odeon]` names the start, a folder's program starts with the first of these that exists:

1. The one top-level file that calls `odeon.run`.
2. An entry point under `[project.scripts]`. Of several, Odeon prefers those whose module calls `odeon.run`, and then
   the one with the project's name.
3. The one other file that calls `odeon.run`. In a package, it runs as with `python -m`.

The project's package is copied and not built, so it cannot have extension modules that need compiling.

A script runs as `__main__`, with its folder first on `sys.path`. It can import the packages in `src/`. Python runs in
isolated mode (`-I`), which ignores variables such as `PYTHONPATH`. A subprocess of `sys.executable` can import the same
modules as the program.

# Bundled dependencies

The dependencies come from the first of these that exists:

1. `requirements.txt` in a deployed folder, or beside a deployed script.
2. The script's own `# /// script` block (PEP 723). The interpreter must satisfy its `requires-python`.
3. `dependencies` under `[project]` in `pyproject.toml`.

They are installed with pip, or with uv if the interpreter has no pip. Their command-line programs are not included, so
run those as `[sys.executable, "-m", NAME]`.

The bundle always has a copy of the `odeon` package that you deploy with. A requirement on `odeon-actors` is never
fetched, and its version is ignored. The dependencies of its extras are installed, such as uvicorn for
`odeon-actors[asgi]`.

A program can import the packages of the host's interpreter, but the bundled ones take precedence. `--no-dependencies`
leaves all dependencies out for one deployment. In a file for `odeon apply`, write `no_dependencies = true`.

The lock files and package sources of tools other than uv, such as Poetry, are refused. Export such dependencies to
`requirements.txt`.

# Projects that use uv

uv installs the dependencies if the project, its workspace or the script has one of the following. The command then
fails if uv is neither installed in the interpreter nor in `PATH`.

- With `uv.lock` or `SCRIPT.py.lock`, the bundle gets the locked versions, without dependency groups or the project's
  extras. If the lock is outdated, the command fails. Run `uv lock` then.
- With `[tool.uv.sources]`, each package comes from its source. A local package is built again and copied, even if it is
  editable.
- With `uv.toml`, or with indexes, constraints or overrides under `[tool.uv]`, uv resolves the packages with these
  settings. The settings can also be in a parent folder.

A `requirements.txt` takes precedence over a lock. uv installs it if uv has such settings. The command fails if that
file would fetch a package from the index although the package has another source.

# Bundles on a host

A host unpacks a bundle into `unpacked/HASH` in its data directory. It unpacks the bundle again after a reboot, or if
its worker starts and finds a file changed. Do not store data there. The file system must not be mounted with `noexec`.
Once a minute, the agent removes the folders that no process uses, except for those of current and previous versions.

# Bundle format

A bundle is a line that names the interpreter and the processor, followed by a zip archive:

```text
__main__.py   the launcher, which unpacks the archive and runs the script
script        the path of the script in app/
module        for a package: its folder in app/, the module to import, and the function to call, on three lines
app/          the program's files
site/         its dependencies, and this installation of the `odeon` package
```
"""

import tempfile
from pathlib import Path

from . import archive, dependencies, files
from .errors import BundleError
from .project import Project

__all__ = ["BundleError", "build"]


def build(source: Path, output: Path, *, with_dependencies: bool = True, is_local: bool = False) -> None:
    """Writes the bundle of a script or a folder to `output`. Raises `BundleError` if the program cannot be packed.

    With `is_local`, the bundle refers to this installation of `odeon` instead of copying it, and runs only here.
    """
    project = Project.read(source)
    here = Path(__file__).parent
    entries = {"__main__.py": here / "launcher.py"}
    entries |= {f"app/{name}": path for name, path in project.files.items() if not archive.is_bundle(path)}
    with tempfile.TemporaryDirectory(prefix="odeon-bundle-") as temporary:
        scratch = Path(temporary)
        wanted = project.dependencies() if with_dependencies else dependencies.Dependencies([])
        site = dependencies.install(wanted, project.folder, scratch)
        project.write_metadata(site)
        entries |= {f"site/{name}": path for name, path in files.walk(site).items()}
        if is_local:
            entries["site/odeon.pth"] = scratch / "odeon.pth"
            entries["site/odeon.pth"].write_text(f"import sys; sys.path.append({str(here.parents[1])!a})\n")
        else:
            entries |= {f"site/odeon/{name}": path for name, path in files.walk(here.parent).items()}
        entries["script"] = scratch / "script"
        entries["script"].write_text(project.entry.file, encoding="utf-8")
        if (entry := project.entry).module:
            entries["module"] = scratch / "module"
            entries["module"].write_text(f"{entry.root}\n{entry.module}\n{entry.function}", encoding="utf-8")
        archive.write(entries, output)

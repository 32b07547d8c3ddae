"""Decides which script, files and requirements make up a program."""

import posixpath
import tomllib
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Self

from . import requirements
from .errors import BundleError
from .files import Files, imported_by, walk

# A folder with one of these is a virtualenv, a conda environment, or a cache such as Cargo's `target`.
FOLDER_MARKERS = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")


@dataclass(frozen=True)
class Project:
    folder: Path
    # One of the keys of `files`.
    script: str
    files: Files
    pyproject: dict[str, Any]

    @classmethod
    def read(cls, source: Path) -> Self:
        if not (source.is_dir() or (source.is_file() and source.suffix == ".py")):
            raise BundleError(f"{source} is neither a Python script nor a folder")
        folder = (source if source.is_dir() else source.parent).resolve()
        pyproject = _read_toml(folder / "pyproject.toml")
        settings = _table(_table(pyproject, "tool"), "odeon")
        if unknown := settings.keys() - {"script", "exclude"}:
            raise BundleError(f"pyproject.toml: [tool.odeon] has no key `{min(unknown)}`. Use `script` and `exclude`")
        patterns = [posixpath.normpath(pattern).lstrip("/") for pattern in _strings(settings, "exclude")]

        def is_excluded(path: Path) -> bool:
            names = (path.name, path.relative_to(folder).as_posix())
            return (
                path.name.startswith(".")
                or any(fnmatchcase(name, pattern) for name in names for pattern in patterns)
                or any((path / marker).exists() for marker in FOLDER_MARKERS)
            )

        if source.is_file():
            return cls(folder, source.name, imported_by(folder / source.name, is_excluded), pyproject)
        files = walk(folder, is_excluded)
        return cls(folder, _script_of(folder, files, settings.get("script")), files, pyproject)

    def requirements(self) -> list[str]:
        """Returns the dependencies as the lines of a requirements file."""
        if (self.folder / "requirements.txt").exists():
            return requirements.read(self.folder / "requirements.txt")
        project = _table(self.pyproject, "project")
        poetry = _table(_table(self.pyproject, "tool"), "poetry")
        is_elsewhere = "dependencies" in _strings(project, "dynamic") or "dependencies" in poetry
        if is_elsewhere and "dependencies" not in project:
            raise BundleError("pyproject.toml has no `dependencies` under [project]. Export them to requirements.txt")
        return _strings(project, "dependencies")


def _script_of(folder: Path, files: Files, declared: object) -> str:
    if declared is not None:
        script = posixpath.normpath(str(declared))
        if script not in files or not script.endswith(".py"):
            raise BundleError(f"pyproject.toml: the script {declared!r} is not one of the Python files in {folder}")
        return script
    modules = sorted(name for name in files if "/" not in name and name.endswith(".py"))
    scripts = [name for name in modules if b"odeon.run(" in files[name].read_bytes()]
    if len(scripts) != 1:
        found = f"several scripts that call odeon.run ({', '.join(scripts)})"
        raise BundleError(
            f"{folder} has {found if scripts else 'no script that calls odeon.run'}. "
            'Name one with `script = "app.py"` under [tool.odeon] in pyproject.toml'
        )
    return scripts[0]


def _read_toml(path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(path.read_text(encoding="utf-8-sig")) if path.exists() else {}
    except ValueError as error:
        raise BundleError(f"{path}: {error}") from error


def _table(parent: dict[str, Any], key: str) -> dict[str, Any]:
    value = parent.get(key, {})
    if not isinstance(value, dict):
        raise BundleError(f"pyproject.toml: `{key}` must be a table")
    return value


def _strings(table: dict[str, Any], key: str) -> list[str]:
    value = table.get(key, [])
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise BundleError(f"pyproject.toml: `{key}` must be a list of strings")
    return value

"""Installs the dependencies of a program that uv manages. Only uv interprets its sources and lock files."""

import importlib
import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from glob import glob
from pathlib import Path
from typing import Self

from . import metadata, requirements
from .errors import BundleError
from .metadata import Table

# The keys of [tool.uv] that decide which packages are installed, besides `sources`.
SETTINGS = re.compile(r".*index.*|find-links|(override|constraint|exclude)-dependencies|exclude-newer.*|resolution")


def find() -> str | None:
    """Returns the uv of this interpreter, or else the one in `PATH`."""
    try:
        return str(importlib.import_module("uv").find_uv_bin())
    except (ImportError, FileNotFoundError):
        return shutil.which("uv")


@dataclass(frozen=True)
class UvProject:
    # A `pyproject.toml`, or a script with metadata.
    manifest: Path
    # It may not exist.
    lock: Path
    # [tool.uv] of the manifest and of its workspace.
    settings: list[Table]

    @classmethod
    def of_script(cls, script: Path, inline: Table) -> Self:
        return cls(script, script.with_name(f"{script.name}.lock"), [inline.table("tool.uv")])

    @classmethod
    def of_folder(cls, folder: Path) -> Self:
        root = _workspace_root(folder)
        settings = [metadata.of_folder(place).table("tool.uv") for place in (folder, root)]
        return cls(folder / "pyproject.toml", root / "uv.lock", settings)

    def sources(self) -> dict[str, object]:
        """Returns the sources of all packages except Odeon, by their normalized names."""
        pairs = (pair for table in reversed(self.settings) for pair in table.table("sources").values.items())
        return {requirements.name_of(name): source for name, source in pairs if not requirements.ODEON.match(name)}

    def reason(self) -> str | None:
        """Returns the file or setting that pip would ignore, if there is one."""
        reasons = [str(self.lock)] if self.lock.exists() else []
        reasons += [f"`{name}` under [tool.uv.sources]" for name in self.sources()]
        return next(iter(reasons), self.index_setting())

    def index_setting(self) -> str | None:
        """Returns a file or setting that decides where uv looks for packages, or which versions it takes."""
        keys = (key for table in self.settings for key in filter(SETTINGS.fullmatch, table.values))
        own = next((f"`{key}` under [tool.uv]" for key in keys), None)
        nearest = _nearest_configuration(self.manifest.parent)
        return own or (nearest.origin if nearest.values else None)

    def check_export(self, lines: list[str]) -> None:
        """Refuses the lines of a requirements file if they would fetch a package from another source than its own."""
        sources = self.sources()
        names_index = any(re.match(r"-[if]|--(extra-)?index-url|--find-links", line) for line in lines)
        for line in lines:
            source = sources.get(name := requirements.name_of(line))
            choices = source if isinstance(source, list) else [source]
            is_index = any(isinstance(choice, dict) and "index" in choice for choice in choices)
            if source and not ("/" in line or "--hash" in line or (is_index and names_index)):
                raise BundleError(
                    f"`{name}` has a source under [tool.uv.sources], but requirements.txt would fetch it from the "
                    "package index. Remove requirements.txt, or write the source there"
                )

    def install(self, lines: list[str], wheel: Path, site: Path) -> None:
        """Installs the dependencies into `site`, with `wheel` in place of Odeon. The project is not changed."""
        redirected = requirements.with_local_odeon(lines, wheel)
        if self.lock.exists():
            self._install_locked(site)
            shutil.unpack_archive(wheel, site, "zip")
            return
        own = site.with_name("odeon.txt")
        own.write_text("\n".join(filter(requirements.ODEON.match, redirected)), encoding="utf-8")
        manifest = self.manifest
        if manifest.suffix == ".py":
            # `uv pip` ignores the sources of a script, and `uv sync` cannot replace Odeon.
            manifest = site.with_name("pyproject.toml")
            project = _toml({"name": "odeon-script", "version": "0", "dependencies": lines})
            settings = _toml(self._settings_of_script())
            manifest.write_text(f"project = {project}\ntool.uv = {settings}\n", encoding="utf-8")
        inputs: list[str | Path] = ["--project", manifest.parent, "-r", manifest, "-r", own, "--overrides", own]
        self._run(["pip", "install", "--target", site, *inputs], {})

    def _settings_of_script(self) -> dict[str, object]:
        """Merges the script's settings with those of its folder, as uv does. Its own come first."""
        nearest = _nearest_configuration(self.manifest.parent)
        merged = {key: _absolute(value, Path(nearest.origin).parent, key) for key, value in nearest.values.items()}
        for key, value in self.settings[0].values.items():
            own, other = _absolute(value, self.manifest.parent, key), merged.get(key)
            merged[key] = own + other if isinstance(own, list) and isinstance(other, list) else own
        return merged

    def _install_locked(self, site: Path) -> None:
        venv = site.with_name("venv")
        is_script = self.manifest.suffix == ".py"
        scope = ["--script", str(self.manifest)] if is_script else ["--no-default-groups", "--no-install-project"]
        self._run(
            ["sync", "--locked", "--active", "--no-install-package=odeon-actors", *scope], {"VIRTUAL_ENV": str(venv)}
        )
        next(venv.glob("lib/*/site-packages")).rename(site)
        for path in site.glob("_virtualenv.*"):
            path.unlink()

    def _run(self, arguments: list[str | Path], variables: dict[str, str]) -> None:
        if not (uv := find()):
            raise BundleError(f"{self.reason()} needs uv, which was not found. Install uv, or write a requirements.txt")
        # Without `--reinstall`, uv reuses its build of a local package whose code has changed.
        options = ["--quiet", "--python", sys.executable, "--link-mode=copy", "--no-editable", "--reinstall"]
        command, env = [uv, *arguments, *options], os.environ | variables | {"UV_COMPILE_BYTECODE": "0"}
        if subprocess.run(command, cwd=self.manifest.parent, env=env, stdin=subprocess.DEVNULL, check=False).returncode:
            raise BundleError(f"the dependencies of {self.manifest} cannot be installed. See the output of uv above")


def _nearest_configuration(folder: Path) -> Table:
    """Returns the settings of the first `uv.toml` or [tool.uv] that uv finds in a folder or above it."""
    for place in (folder, *folder.parents):
        if os.path.isfile(place / "uv.toml"):
            return metadata.of_folder(place, "uv.toml")
        if os.path.isfile(place / "pyproject.toml") and (found := metadata.of_folder(place).table("tool.uv")).values:
            return Table(found.origin, {key: value for key, value in found.values.items() if SETTINGS.fullmatch(key)})
    return Table("", {})


def _absolute(value: object, folder: Path, key: str) -> object:
    """Returns a setting with its paths made absolute."""
    if isinstance(value, dict):
        return {key: _absolute(item, folder, key) for key, item in value.items()}
    if isinstance(value, list):
        return [_absolute(item, folder, key) for item in value]
    is_path = isinstance(value, str) and key.endswith(("path", "url", "find-links")) and "://" not in value
    return str(folder / str(value)) if is_path else value


def _toml(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{json.dumps(key)} = {_toml(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_toml, value)) + "]"
    return json.dumps(value, ensure_ascii=False, default=str)


def _workspace_root(folder: Path) -> Path:
    """Returns the root of the workspace of which the folder is a member, or else the folder itself."""
    root = next((parent for parent in folder.parents if os.path.isfile(parent / "pyproject.toml")), None)
    if root is None or not (folder / "pyproject.toml").exists():
        return folder
    workspace = metadata.of_folder(root).table("tool.uv.workspace")

    def lists(key: str) -> bool:
        paths = (path for pattern in workspace.strings(key) for path in glob(pattern, root_dir=root, recursive=True))
        return any((root / path).resolve() == folder for path in paths)

    return root if lists("members") and not lists("exclude") else folder

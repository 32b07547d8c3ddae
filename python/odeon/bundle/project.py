"""Decides which script, files and requirements make up a program."""

import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from . import metadata, requirements
from .dependencies import Dependencies
from .entry import Entry, of_folder
from .errors import BundleError
from .files import Files, imported_by, walk
from .selection import Selection
from .uv import UvProject

UNREAD_LOCKS = ("poetry.lock", "pdm.lock", "Pipfile.lock", "pylock.toml")


@dataclass(frozen=True)
class Project:
    folder: Path
    entry: Entry
    files: Files
    pyproject: metadata.Table

    @classmethod
    def read(cls, source: Path) -> Self:
        if not (source.is_dir() or (source.is_file() and source.suffix == ".py")):
            raise BundleError(f"{source} is neither a Python script nor a folder")
        folder = (source if source.is_dir() else source.parent).resolve()
        pyproject = metadata.of_folder(folder)
        settings = pyproject.table("tool.odeon")
        if unknown := settings.values.keys() - {"script", "exclude", "include"}:
            raise BundleError(
                f"pyproject.toml: [tool.odeon] has no key `{min(unknown)}`. Use `script`, `exclude` and `include`"
            )
        selection = Selection(folder, settings)
        if source.is_file():
            files = imported_by(folder / source.name, selection.is_excluded)
        else:
            files = walk(folder, selection.is_excluded)
        selection.report()
        entry = Entry(source.name) if source.is_file() else of_folder(folder, files, pyproject)
        return cls(folder, entry, files, pyproject)

    def write_metadata(self, site: Path) -> None:
        """Lets `importlib.metadata` find the version and the entry points of a package that is not installed."""
        project = self.pyproject.table("project")
        name = requirements.name_of(str(project.values.get("name", ""))).replace("-", "_")
        if not (self.entry.module and name) or any(site.glob(f"{name}-*.dist-info")):
            return
        (folder := site / f"{name}.dist-info").mkdir()
        fields = f"Metadata-Version: 2.1\nName: {project.values['name']}\nVersion: {project.values.get('version', 0)}\n"
        (folder / "METADATA").write_text(fields, encoding="utf-8")
        lines = []
        for group, points in {
            "console_scripts": project.table("scripts").values,
            **project.table("entry-points").values,
        }.items():
            if not isinstance(points, dict):
                raise BundleError(f"pyproject.toml: `{group}` under [project.entry-points] must be a table")
            lines += [f"[{group}]", *(f"{key} = {value}" for key, value in points.items())]
        (folder / "entry_points.txt").write_text("\n".join(lines) + "\n", encoding="utf-8")

    def dependencies(self) -> Dependencies:
        """Reads the first of `requirements.txt`, the script's metadata and `pyproject.toml`."""
        script = self.files[self.entry.file]
        inline = metadata.of_script(script)
        uv = UvProject.of_script(script, inline) if inline else UvProject.of_folder(self.folder)
        if (self.folder / "requirements.txt").exists():
            lines = requirements.read(self.folder / "requirements.txt")
            uv.check_export(lines)
            if ignored := inline.origin if inline else uv.lock.name if uv.lock.exists() else None:
                print(f"warning: {ignored} is not used, because requirements.txt takes precedence", file=sys.stderr)
            return Dependencies(lines, needs_uv=uv.index_setting())
        if inline:
            metadata.check_python(inline)
        lines = inline.strings("dependencies") if inline else _declared_in(self.pyproject)
        if not (inline or uv.lock.exists()) and requirements.need_installer(lines):
            self._refuse_other_tools()
        return Dependencies(lines, uv if uv.reason() else None)

    def _refuse_other_tools(self) -> None:
        """The installer would take other versions than a lock has, or a public package instead of a private one."""
        found = [name for name in UNREAD_LOCKS if (self.folder / name).exists()]
        tools = (tool for tool in ("poetry", "pdm") if "source" in self.pyproject.table(f"tool.{tool}").values)
        found += [f"[[tool.{tool}.source]]" for tool in tools]
        if found:
            raise BundleError(
                f"the dependencies depend on {found[0]}, which is not read. Export them to requirements.txt"
            )


def _declared_in(pyproject: metadata.Table) -> list[str]:
    project, poetry = pyproject.table("project"), pyproject.table("tool.poetry.dependencies").values
    if ("dependencies" in project.strings("dynamic") or poetry) and "dependencies" not in project.values:
        raise BundleError("pyproject.toml has no `dependencies` under [project]. Export them to requirements.txt")
    for name, source in poetry.items():
        is_odeon = requirements.ODEON.match(name)
        if isinstance(source, dict) and source.keys() & {"path", "git", "url", "source"} and not is_odeon:
            raise BundleError(
                f"pyproject.toml: the dependencies use a Poetry source for `{name}`. Export them to requirements.txt"
            )
    return project.strings("dependencies")

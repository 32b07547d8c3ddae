"""Decides how a folder's program starts: as a script, through an entry point, or as a module of a package."""

import posixpath
import re
from dataclasses import dataclass

from . import metadata, requirements
from .errors import BundleError
from .files import Files

REFERENCE = re.compile(r"(?P<module>\w+(\.\w+)*)\s*:\s*(?P<function>\w+(\.\w+)*)\s*(\[.*\])?")
ADVICE = 'Name one with `script = "app.py"` under [tool.odeon] in pyproject.toml'


@dataclass(frozen=True)
class Entry:
    # The file of the script or the module.
    file: str
    # It is empty for a script. Otherwise the module is imported, so that its messages get the name of its package.
    module: str = ""
    function: str = ""

    @property
    def root(self) -> str:
        """The folder from which the module is imported."""
        parts = self.file.removesuffix("/__init__.py").split("/")
        return "/".join(parts[: -len(self.module.split("."))])


def of_folder(folder: object, files: Files, pyproject: metadata.Table) -> Entry:
    declared = pyproject.table("tool.odeon").values.get("script")
    points = pyproject.table("project.scripts").values
    if declared is not None:
        if (name := str(declared)) in points or REFERENCE.fullmatch(name):
            return _of_reference(str(points.get(name, name)), files)
        script = posixpath.normpath(name)
        if script not in files or not script.endswith(".py"):
            raise BundleError(
                f"pyproject.toml: the script {declared!r} is not one of the Python files in {folder}, "
                "and not a name under [project.scripts]"
            )
        return Entry(script)
    callers = sorted(name for name in files if name.endswith(".py") and b"odeon.run(" in files[name].read_bytes())
    scripts = [Entry(name) for name in callers if "/" not in name]
    if len(scripts) != 1 and points:
        return _choose_entry_point(points, files, callers, str(pyproject.table("project").values.get("name")))
    found = scripts or [_of_module(name, files) for name in callers if not name.startswith("tests/")]
    if len(found) != 1:
        several = f"several scripts that call odeon.run ({', '.join(entry.file for entry in found)})"
        raise BundleError(f"{folder} has {several if found else 'no script that calls odeon.run'}. {ADVICE}")
    return found[0]


def _choose_entry_point(points: dict[str, object], files: Files, callers: list[str], project: str) -> Entry:
    entries = {name: _of_reference(str(reference), files) for name, reference in points.items()}
    entries = {name: entry for name, entry in entries.items() if entry.file in callers} or entries
    own = [entry for name, entry in entries.items() if requirements.name_of(name) == requirements.name_of(project)]
    if len(found := own or list(entries.values())) != 1:
        raise BundleError(
            f"pyproject.toml has several entry points ({', '.join(entries)}). "
            f'Name one with `script = "{min(entries)}"` under [tool.odeon]'
        )
    return found[0]


def _of_reference(reference: str, files: Files) -> Entry:
    if not (parsed := REFERENCE.fullmatch(reference.strip())):
        raise BundleError(f"pyproject.toml: {reference!r} is not an entry point. Write `package.module:function`")
    path = parsed["module"].replace(".", "/")
    found = [name for name in files if f"/{name}".endswith((f"/{path}.py", f"/{path}/__init__.py"))]
    if not found:
        raise BundleError(f"pyproject.toml: the module of the entry point {reference!r} is missing or excluded")
    # `build/lib` may have an outdated copy.
    file = min(found, key=lambda name: (not name.startswith("src/"), name.count("/"), name))
    return Entry(file, parsed["module"], parsed["function"])


def _of_module(file: str, files: Files) -> Entry:
    *folders, name = file.removesuffix(".py").split("/")
    while folders and folders != ["src"] and "/".join([*folders, "__init__.py"]) in files:
        name = f"{folders.pop()}.{name}"
    return Entry(file, name) if "." in name and not name.endswith(".__init__") else Entry(file)

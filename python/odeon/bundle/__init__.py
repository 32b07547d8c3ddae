"""Packs a program and its dependencies into one file for `odeon deploy`.

A bundle is a line that names the interpreter and the processor, followed by a zip archive:

    __main__.py   the launcher, which unpacks the archive and runs the script
    script        the path of the script in app/
    module        for a package: its folder in app/, the module to import, and the function to call, on three lines
    app/          the program's files
    site/         its dependencies, and this installation of the `odeon` package

The same files always give the same bytes, so deploying an unchanged program changes nothing.
"""

import tempfile
from pathlib import Path

from . import archive, dependencies, files
from .errors import BundleError
from .project import Project

__all__ = ["BundleError", "build"]


def build(source: Path, output: Path, *, with_dependencies: bool = True) -> None:
    """Writes the bundle of a script or a folder to `output`. Raises `BundleError` if the program cannot be packed."""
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
        entries |= {f"site/odeon/{name}": path for name, path in files.walk(here.parent).items()}
        entries["script"] = scratch / "script"
        entries["script"].write_text(project.entry.file, encoding="utf-8")
        if (entry := project.entry).module:
            entries["module"] = scratch / "module"
            entries["module"].write_text(f"{entry.root}\n{entry.module}\n{entry.function}", encoding="utf-8")
        archive.write(entries, output)

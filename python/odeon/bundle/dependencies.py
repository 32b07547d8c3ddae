"""Installs a program's dependencies into a folder.

Odeon itself is copied from this installation and never fetched. The installer gets a wheel that has only Odeon's
metadata, so that it still resolves extras such as `odeon-actors[asgi]`.
"""

import importlib.metadata
import importlib.util
import shutil
import subprocess
import sys
import zipfile
from dataclasses import dataclass
from pathlib import Path

from . import requirements, uv
from .errors import BundleError

# The metadata of a source tree that was never installed.
UNINSTALLED = ("0", ["Provides-Extra: asgi", 'Requires-Dist: uvicorn; extra == "asgi"'])
# These files of a distribution describe the machine or the time of the installation.
LOCAL_METADATA = ("direct_url.json", "INSTALLER", "REQUESTED", "uv_cache.json", "uv_build.json")


@dataclass(frozen=True)
class Dependencies:
    # The lines of a requirements file.
    lines: list[str]
    # Set if the lines alone do not determine the packages.
    uv_project: uv.UvProject | None = None
    # The setting because of which uv has to install the lines, if there is one.
    needs_uv: str | None = None


def install(dependencies: Dependencies, project: Path, scratch: Path) -> Path:
    """Installs requirements, whose paths are relative to `project`, and returns their folder in `scratch`."""
    lines, site, wheel = dependencies.lines, scratch / "site", _metadata_wheel(scratch)
    if not requirements.need_installer(lines):
        shutil.unpack_archive(wheel, site, "zip")
        return site
    if dependencies.uv_project:
        dependencies.uv_project.install(lines, wheel, site)
    else:
        listed = scratch / "requirements.txt"
        listed.write_text("\n".join(requirements.with_local_odeon(lines, wheel)) + "\n", encoding="utf-8")
        command = [*_installer(dependencies.needs_uv), "--quiet", "--target", str(site), "--requirement", str(listed)]
        if subprocess.run(command, cwd=project, stdin=subprocess.DEVNULL, check=False).returncode != 0:
            raise BundleError(f"the dependencies of {project} cannot be installed. See the installer's output above")
    _remove_local_details(site)
    return site


def _installer(needs_uv: str | None) -> list[str]:
    if not needs_uv and importlib.util.find_spec("pip"):
        options = ["--no-compile", "--no-warn-conflicts", "--disable-pip-version-check", "--root-user-action=ignore"]
        return [sys.executable, "-P", "-m", "pip", "install", *options]
    if program := uv.find():
        return [program, "pip", "install", "--python", sys.executable, "--link-mode=copy"]
    if needs_uv:
        raise BundleError(f"{needs_uv} needs uv, which was not found. Install uv")
    raise BundleError(f"neither pip nor uv is installed. Run `{sys.executable} -m ensurepip`")


def _metadata_wheel(folder: Path) -> Path:
    try:
        installed = importlib.metadata.metadata("odeon-actors")
    except importlib.metadata.PackageNotFoundError:
        version, fields = UNINSTALLED
    else:
        version, keys = installed["Version"], ("Provides-Extra", "Requires-Dist")
        fields = [f"{key}: {value}" for key in keys for value in installed.get_all(key) or []]
    contents = {
        "METADATA": ["Metadata-Version: 2.1", "Name: odeon-actors", f"Version: {version}", *fields],
        "WHEEL": ["Wheel-Version: 1.0", "Root-Is-Purelib: true", "Tag: py3-none-any"],
        "RECORD": [f"odeon_actors-{version}.dist-info/{name},," for name in ("METADATA", "WHEEL", "RECORD")],
    }
    path = folder / f"odeon_actors-{version}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for name, lines in contents.items():
            wheel.writestr(f"odeon_actors-{version}.dist-info/{name}", "\n".join(lines) + "\n")
    return path


def _remove_local_details(site: Path) -> None:
    """Removes the files that differ between two installations. Console scripts name this machine's interpreter."""
    shutil.rmtree(site / "bin", ignore_errors=True)
    (site / ".lock").unlink(missing_ok=True)
    for record in site.glob("*.dist-info/RECORD"):
        for name in LOCAL_METADATA:
            record.with_name(name).unlink(missing_ok=True)
        removed = ("../", "bin/", *(f"{record.parent.name}/{name}," for name in LOCAL_METADATA))
        kept = sorted(row for row in record.read_text(encoding="utf-8").splitlines() if not row.startswith(removed))
        record.write_text("\n".join(kept) + "\n", encoding="utf-8")

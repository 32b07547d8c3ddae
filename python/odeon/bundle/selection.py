"""Decides which files of a project stay out of its bundle, and tells the user about the less obvious ones."""

import posixpath
import sys
from fnmatch import fnmatchcase
from pathlib import Path

from . import ignored, metadata, private

# A folder with one of these is a virtualenv, a conda environment, or a cache such as Cargo's `target`.
FOLDER_MARKERS = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")
SHOWN_MAX = 20


class Selection:
    def __init__(self, folder: Path, settings: metadata.Table) -> None:
        self._folder = folder
        self._exclude = _patterns(settings, "exclude")
        self._include = _patterns(settings, "include")
        self._ignored = ignored.below(folder)
        self._reasons: dict[Path, str] = {}

    def is_excluded(self, path: Path) -> bool:
        """It must be called for a folder before it is called for the contents."""
        if self._matches(path, self._exclude):
            return True
        if any(name in self._include for name in self._names(path)):
            return False
        if path.name.startswith(".") or any((path / marker).exists() for marker in FOLDER_MARKERS):
            return True
        if kind := private.kind_of(path):
            self._reasons[path] = kind
            return True
        if path.is_symlink() and self._links_to_private_file(path):
            self._reasons[path] = "it links to a hidden or ignored file"
            return True
        if (path / ".git").exists():
            self._ignored |= ignored.below(path)
        return self._is_ignored(path)

    def report(self) -> None:
        # The files in a large folder must not push one such as `secrets.toml` out of the list.
        paths = sorted(self._reasons, key=lambda path: (len(path.parts), path))
        lines = [f"{ascii(self._names(path)[1])[1:-1]} ({self._reasons[path]})" for path in paths[:SHOWN_MAX]]
        lines += [f"and {len(paths) - SHOWN_MAX} more"] * (len(paths) > SHOWN_MAX)
        if lines:
            print("left out of the bundle:", *lines, sep="\n  - ", file=sys.stderr)
            print(
                "If the program needs one, list it in `include` under [tool.odeon] in pyproject.toml", file=sys.stderr
            )

    def _links_to_private_file(self, link: Path) -> bool:
        target, folder = link.resolve(), self._folder.resolve()
        if not target.is_relative_to(folder):
            return target.name.startswith(".")
        inside = target.relative_to(folder)
        lineage = [self._folder / part for part in (inside, *inside.parents) if part.name]
        return any(part.name.startswith(".") or part in self._ignored for part in lineage)

    def _is_ignored(self, path: Path) -> bool:
        lineage = [part for part in (path, *path.parents) if self._folder in part.parents]
        if self._ignored.isdisjoint(lineage) or any(self._matches(part, self._include) for part in lineage):
            return False
        if path.is_dir() and self._include:
            # A pattern may match some of its files.
            return False
        self._reasons[path] = "Git ignores it"
        return True

    def _names(self, path: Path) -> tuple[str, str]:
        return path.name, path.relative_to(self._folder).as_posix()

    def _matches(self, path: Path, patterns: list[str]) -> bool:
        return any(fnmatchcase(name, pattern) for name in self._names(path) for pattern in patterns)


def _patterns(settings: metadata.Table, key: str) -> list[str]:
    return [posixpath.normpath(pattern).lstrip("/") for pattern in settings.strings(key)]

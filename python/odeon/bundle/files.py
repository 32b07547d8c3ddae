"""Finds the files of a folder, and those that a script imports."""

import ast
import sys
from collections.abc import Callable, Iterator
from importlib.machinery import EXTENSION_SUFFIXES
from itertools import islice
from pathlib import Path

from .archive import FILES_MAX, TOO_LARGE
from .errors import BundleError

# Files by their relative path.
Files = dict[str, Path]
Filter = Callable[[Path], bool]


def walk(folder: Path, is_excluded: Filter = lambda _: False) -> Files:
    """Returns the regular files below a folder, without cached bytecode. It follows symbolic links."""
    found = list(islice(_below(folder, is_excluded, frozenset()), FILES_MAX + 1))
    if len(found) > FILES_MAX:
        raise BundleError(f"{folder} has more than {FILES_MAX} files. {TOO_LARGE}")
    return {path.relative_to(folder).as_posix(): path for path in found}


def _below(folder: Path, is_excluded: Filter, parents: frozenset[Path]) -> Iterator[Path]:
    real = folder.resolve()
    if any(parent.is_relative_to(real) for parent in parents):
        raise BundleError(f"{folder} links to a folder that contains it. Remove or exclude the link")
    for path in folder.iterdir():
        if path.name == "__pycache__" or is_excluded(path):
            continue
        if path.is_dir():
            yield from _below(path, is_excluded, parents | {real})
        elif path.is_file():
            yield path


def imported_by(script: Path, is_excluded: Filter) -> Files:
    """Returns a script with the modules and whole packages beside it that it imports, directly or indirectly."""
    found, unread, seen = {script.name: script}, [script], {"odeon"}
    while unread:
        for name in _imports(unread.pop()) - seen:
            seen.add(name)
            new = _module_files(script.parent, name, is_excluded)
            found |= new
            unread += [path for path in new.values() if path.suffix == ".py"]
    return found


def _module_files(folder: Path, name: str, is_excluded: Filter) -> Files:
    modules = [folder / (name + suffix) for suffix in [".py", *EXTENSION_SUFFIXES]]
    found = {path.name: path for path in modules if path.is_file() and not is_excluded(path)}
    # Python prefers its own module to a folder without `__init__.py`.
    is_hidden = name in sys.stdlib_module_names and not (folder / name / "__init__.py").exists()
    if (folder / name).is_dir() and not is_hidden and not is_excluded(folder / name):
        package = walk(folder / name, is_excluded)
        # A folder without code only happens to have the name of a module, such as `secrets` or `ssl`.
        if any(path.suffix in (".py", ".so") for path in package.values()):
            found |= {f"{name}/{inner}": path for inner, path in package.items()}
    return found


def _imports(path: Path) -> set[str]:
    """Returns the top-level names of a file's absolute imports."""
    try:
        tree = ast.parse(path.read_bytes(), path)
    except (SyntaxError, ValueError):
        # The program may never import the file. If it does, the rollout shows Python's message.
        return set()
    names: list[str] = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module and node.level == 0:
            names.append(node.module)
    return {name.partition(".")[0] for name in names}

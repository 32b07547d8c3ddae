"""Asks Git which files it ignores, because they may be secrets."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from .errors import BundleError

LISTING = ("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")


def below(folder: Path) -> set[Path]:
    """Returns the ignored files and folders, apart from those in other repositories below `folder`."""
    if shutil.which("git") is None:
        if (folder / ".gitignore").exists():
            raise BundleError(f"the files in {folder / '.gitignore'} cannot be left out without Git. Install Git")
        return set()
    # The exit code is 0 for a folder that is ignored as a whole, such as `dist`, and 128 without a repository.
    if _git(folder, "check-ignore", "--quiet", ".").returncode == 1:
        listed = _git(folder, *LISTING)
    else:
        with tempfile.TemporaryDirectory(prefix="odeon-bundle-") as repository:
            _git(folder, "init", "--bare", "--template=", repository)
            listed = _git(folder, f"--git-dir={repository}", "--work-tree=.", *LISTING)
    if listed.returncode != 0:
        raise BundleError(f"Git cannot list the ignored files in {folder}: {os.fsdecode(listed.stderr).strip()}")
    return {folder / os.fsdecode(name) for name in listed.stdout.split(b"\0") if name} - {folder}


def _git(folder: Path, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", *arguments], cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, check=False)

"""Finds the files of a bundle that Git ignores, because they may be secrets."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

SHOWN_MAX = 20


def warn(folder: Path, names: Iterable[str], scratch: Path) -> None:
    if shutil.which("git") is None:
        if (folder / ".gitignore").exists():
            print("warning: Git is not installed, so the bundle is not compared with .gitignore", file=sys.stderr)
        return
    ignored = _ignored(folder, scratch)
    # A large folder must not push a file such as `secrets.toml` out of the list, so it gets one line.
    found = {
        next((str(part) for part in (*Path(name).parents[::-1], Path(name)) if part in ignored), "") for name in names
    }
    shown = sorted(found - {""}, key=lambda name: (name.count("/"), name))
    if shown:
        lines = [ascii(name + "/" * (folder / name).is_dir())[1:-1] for name in shown[:SHOWN_MAX]]
        lines += [f"and {len(shown) - SHOWN_MAX} more"] * (len(shown) > SHOWN_MAX)
        print(
            "warning: Git ignores these files, but every host and backup gets them:",
            *lines,
            sep="\n  - ",
            file=sys.stderr,
        )
        print("To leave them out, list them in `exclude` under [tool.odeon] in pyproject.toml", file=sys.stderr)
        if plan := os.environ.get("ODEON_BUNDLE_PLAN"):
            Path(plan).write_text(f"the bundle has files that Git ignores: {', '.join(lines)}\n", encoding="utf-8")


def _ignored(folder: Path, scratch: Path) -> set[Path]:
    def git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(
            ["git", *arguments], cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, check=False
        )

    listing = ("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
    if (listed := git(*listing)).returncode != 0:
        # A copy of a project has its `.gitignore`, but no repository.
        git("init", "--bare", str(scratch / "git"))
        listed = git(f"--git-dir={scratch / 'git'}", "--work-tree=.", *listing)
    return {Path(os.fsdecode(name)) for name in listed.stdout.split(b"\0") if name}

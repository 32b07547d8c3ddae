"""Reads requirements files, and redirects the requirements on Odeon itself."""

import hashlib
import re
from pathlib import Path

from .errors import BundleError

NESTING_MAX = 8
FILE_OPTION = re.compile(r"(?P<option>-r|--requirement|-c|--constraint)[\s=]*(?P<path>.+)")
EDITABLE = re.compile(r"^(-e|--editable)[\s=]*")
# The distribution by name, in a URL's `#egg=`, or as the file of a wheel.
ODEON = re.compile(
    r"((\S*#egg=)?odeon[-_.]+actors(?![\w./-])|(\S*/)?odeon_actors-\S*\.whl)\s*(?P<extras>\[[^\]]*\])?[^;]*"
    r"(?P<marker>;.*)?",
    re.IGNORECASE,
)
UNRELATED = re.compile(r"odeon(?![\w./-])", re.IGNORECASE)


def read(path: Path, depth: int = 0) -> list[str]:
    """Returns the logical lines of a requirements file and of the local files that it includes."""
    if depth > NESTING_MAX:
        raise BundleError(f"{path} is nested more than {NESTING_MAX} levels deep. Check whether it includes itself")
    try:
        text = path.read_text(encoding="utf-8-sig")
    except UnicodeError as error:
        raise BundleError(f"{path} is not UTF-8: {error}") from error
    text = re.sub(r"(^|[ \t])#.*", "", text, flags=re.MULTILINE).replace("\\\n", "")
    lines: list[str] = []
    for line in filter(None, map(str.strip, text.splitlines())):
        included = FILE_OPTION.fullmatch(line)
        if included is None or "://" in line:
            # An editable installation would only point to a folder on this machine.
            lines.append(EDITABLE.sub("", line))
            continue
        other = path.parent / included["path"].strip("'\"")
        lines += read(other, depth + 1) if included["option"] in ("-r", "--requirement") else [f"-c {other.as_uri()}"]
    return lines


def name_of(line: str) -> str:
    """Returns the normalized name with which a requirement begins."""
    return re.sub(r"[-_.]+", "-", re.split(r"[^\w.-]", line)[0]).lower()


def need_installer(lines: list[str]) -> bool:
    """Returns whether the lines ask for more than Odeon without extras."""
    return any(own is None or own["extras"] for own in map(ODEON.fullmatch, lines))


def with_local_odeon(lines: list[str], wheel: Path) -> list[str]:
    """Makes `wheel` satisfy every direct or indirect requirement on Odeon, and keeps the extras."""
    has_hashes = any("--hash" in line for line in lines)
    digest = f" --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}" if has_hashes else ""

    def redirect(line: str) -> str:
        if UNRELATED.match(line):
            raise BundleError(f"the requirement {line!r} names an unrelated project. Write `odeon-actors`")
        own = ODEON.fullmatch(line.partition("--hash")[0])
        if own is None:
            return line
        return f"odeon-actors{own['extras'] or ''} @ {wheel.as_uri()} {own['marker'] or ''}{digest}"

    return list(dict.fromkeys(map(redirect, ["odeon-actors", *lines])))

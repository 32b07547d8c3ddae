"""Recognizes the files in which Odeon keeps secrets and states, whatever their names are."""

import re
from pathlib import Path

HEAD_BYTES = 1 << 16
# The first line of an export has one state.
EXPORT_LINE_BYTES_MAX = 64 << 20
AGENT_FILES = ("directory.redb", "lock")

SECRET = re.compile(rb"odeon1-(secret-)?(voter|member|client)-[a-z2-7]{40}")
DATABASE_PASSWORD = re.compile(rb"^state\s*=\s*[\"']postgres(ql)?://[^/\s]*:[^/\s]*@", re.MULTILINE)
HTTP_TOKEN = re.compile(rb"[0-9a-f]{64}\s*")
EXPORT = re.compile(rb'(\xef\xbb\xbf)?\{"(counted|declaration|fields)":')


def kind_of(path: Path) -> str | None:
    """Returns what a file or folder is, if it must not reach other hosts."""
    if path.is_dir():
        is_agents = (path / "identity.json").exists() and any((path / name).exists() for name in AGENT_FILES)
        is_standalone = (path / "schemas.json").exists() and any(path.glob("*.state"))
        return "a data directory" if is_agents or is_standalone else None
    if not path.is_file():
        return None
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
        file.seek(0)
        if EXPORT.match(head) and b'"shapes":' in file.readline(EXPORT_LINE_BYTES_MAX):
            return "an export"
    if head.startswith(b"odeon-backup "):
        return "a backup"
    is_http_token = "token" in path.name.lower() and HTTP_TOKEN.fullmatch(head)
    return "it has a secret" if SECRET.search(head) or DATABASE_PASSWORD.search(head) or is_http_token else None

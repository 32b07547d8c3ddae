"""The build backend: maturin, after a step that builds the `odeon` command for the wheel's scripts.

`ODEON_PROFILE` selects another Cargo profile than `dist`, for example `dev` for a quick check.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

import maturin

SCRIPTS = Path("python/data/scripts")


def build_wheel(
    wheel_directory: str, config_settings: Mapping[str, str] | None = None, metadata_directory: str | None = None
) -> str:
    if shutil.which("cargo") is None:
        raise SystemExit("Building odeon-actors from source needs Rust. Install it from https://rustup.rs")
    profile = os.environ.get("ODEON_PROFILE", "dist")
    command = ["cargo", "build", "--locked", "--profile", profile, "--package", "odeon-cli", "--bin", "odeon"]
    messages = subprocess.check_output([*command, "--message-format", "json-render-diagnostics"]).splitlines()
    [executable] = filter(None, (json.loads(message).get("executable") for message in messages))
    SCRIPTS.mkdir(parents=True, exist_ok=True)
    shutil.copy(executable, SCRIPTS)
    arguments = f"--profile {profile} {(config_settings or {}).get('build-args', '')}"
    name: str = maturin.build_wheel(wheel_directory, {"build-args": arguments}, metadata_directory)
    return name

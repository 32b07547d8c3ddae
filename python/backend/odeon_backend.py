"""The build backend: maturin, after a step that builds the `odeon` command for the wheel's scripts.

`ODEON_PROFILE` selects the Cargo profile. The default is `dist`, or `dev` for an editable installation. The setting
`command`, as in `pip wheel -C command=PATH`, names an `odeon` executable that is already built.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

import maturin

SCRIPTS = Path("python/data/scripts")

Settings = Mapping[str, str] | None


def build_wheel(wheel_directory: str, config_settings: Settings = None, metadata_directory: str | None = None) -> str:
    return str(maturin.build_wheel(wheel_directory, _add_command(config_settings or {}, "dist"), metadata_directory))


def build_editable(
    wheel_directory: str, config_settings: Settings = None, metadata_directory: str | None = None
) -> str:
    return str(maturin.build_editable(wheel_directory, _add_command(config_settings or {}, "dev"), metadata_directory))


def build_sdist(sdist_directory: str, config_settings: Settings = None) -> str:
    _prepare()
    return str(maturin.build_sdist(sdist_directory, config_settings))


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: Settings = None) -> str:
    """Without this hook, an installer would compile everything only to resolve the dependencies."""
    _prepare()
    return str(maturin.prepare_metadata_for_build_wheel(metadata_directory, config_settings))


prepare_metadata_for_build_editable = prepare_metadata_for_build_wheel


def _prepare() -> None:
    if shutil.which("cargo") is None:
        raise SystemExit("Building odeon-actors from source needs Rust. Install it from https://rustup.rs")
    SCRIPTS.mkdir(parents=True, exist_ok=True)
    (SCRIPTS / "odeon").unlink(missing_ok=True)


def _add_command(settings: Mapping[str, str], default_profile: str) -> Settings:
    """Puts the command among the scripts, and returns the settings for maturin."""
    _prepare()
    profile = os.environ.get("ODEON_PROFILE", default_profile)
    shutil.copy(settings.get("command") or _build_command(profile), SCRIPTS / "odeon")
    # `pypi` selects the oldest manylinux tag that the extension allows.
    return {"build-args": f"--profile {profile} {settings.get('build-args', '--compatibility pypi')}"}


def _build_command(profile: str) -> str:
    command = ["cargo", "build", "--locked", "--profile", profile, "--package", "odeon-cli", "--bin", "odeon"]
    messages = subprocess.check_output([*command, "--message-format", "json-render-diagnostics"]).splitlines()
    [executable] = filter(None, (json.loads(message).get("executable") for message in messages))
    return str(executable)

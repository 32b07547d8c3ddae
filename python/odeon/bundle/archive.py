"""Writes the file of a bundle. The agent reads its first line."""

import platform
import stat
import sys
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from .errors import BundleError

MAGIC = b"#odeon-bundle "
FORMAT = 1
# The agent's limit for a deployed file.
BYTES_MAX = 1 << 30
# Python before 3.13 cannot run an archive with more entries.
FILES_MAX = 65_535
TOO_LARGE = (
    "List unneeded files in `exclude` under [tool.odeon] in pyproject.toml, or install the dependencies on the hosts "
    "and pass --no-dependencies"
)
# Rust's names of the processors that Linux calls differently.
MACHINES = {"i686": "x86", "armv7l": "arm", "ppc64le": "powerpc64"}


def is_bundle(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(len(MAGIC)) == MAGIC


def write(entries: Mapping[str, Path], output: Path) -> None:
    """Writes the files under the given names. Their order, times and owners do not affect the result."""
    if len(entries) > FILES_MAX:
        raise BundleError(f"the bundle would have {len(entries)} files, but the limit is {FILES_MAX}. {TOO_LARGE}")
    if output.exists() and not (output.is_file() and (output.stat().st_size == 0 or is_bundle(output))):
        raise BundleError(f"{output} exists and is not a bundle. Choose another output file")
    machine = MACHINES.get(platform.machine(), platform.machine())
    try:
        with output.open("wb") as file:
            file.write(MAGIC + f"{FORMAT} python3.{sys.version_info.minor} {machine}\n".encode())
            _write_zip(entries, file)
    except BaseException as error:
        output.unlink(missing_ok=True)
        if isinstance(error, OSError) and error.filename is None:
            raise BundleError(f"cannot write {output}: {error.strerror or error}") from error
        raise


def _write_zip(entries: Mapping[str, Path], file: BinaryIO) -> None:
    with zipfile.ZipFile(file, "w", allowZip64=False) as archive:
        for name, path in sorted(entries.items()):
            status = path.stat()
            if status.st_size > BYTES_MAX:
                raise BundleError(f"{name} is larger than {BYTES_MAX >> 20} MiB. {TOO_LARGE}")
            info = zipfile.ZipInfo(name)
            info.compress_type = zipfile.ZIP_DEFLATED
            info.external_attr = (stat.S_IFREG | (0o755 if status.st_mode & stat.S_IXUSR else 0o644)) << 16
            # The default level takes three times as long, and saves only a tenth of the bytes.
            archive.writestr(info, path.read_bytes(), compresslevel=1)
            if file.tell() > BYTES_MAX:
                raise BundleError(f"the bundle is larger than {BYTES_MAX >> 20} MiB. {TOO_LARGE}")

"""The `__main__.py` of every bundle. It unpacks the bundle and runs its script.

Unpacking is necessary because Python cannot import extension modules from an archive. Three locks coordinate the
processes of a worker with each other, and with the agent that removes unused folders:

- The parent folder is locked in shared mode during startup. The agent locks it exclusively while it chooses folders.
- The file `complete` in the folder is locked exclusively, so that only one process unpacks the bundle.
- The unpacked folder is locked in shared mode until the process exits.
"""

import atexit
import fcntl
import hashlib
import importlib.util
import os
import pkgutil
import shutil
import site
import sys
import sysconfig
import tempfile
import types
import venv
import zipfile
import zlib
from pathlib import Path


def lock(path: Path, mode: int) -> int:
    descriptor = os.open(path, os.O_RDONLY)
    fcntl.flock(descriptor, mode)
    return descriptor


def boot_id() -> bytes:
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_bytes()
    except OSError:
        return b"unknown"


def extract(bundle: Path, folder: Path) -> None:
    with zipfile.ZipFile(bundle) as archive:
        for entry in archive.infolist():
            Path(archive.extract(entry, folder)).chmod((entry.external_attr >> 16) & 0o755)


def is_intact(bundle: Path, folder: Path) -> bool:
    """Returns whether every unpacked file has the checksum that the bundle records."""
    with zipfile.ZipFile(bundle) as archive:
        files = [entry for entry in archive.infolist() if not entry.is_dir()]
    try:
        return all(checksum(folder / entry.filename) == entry.CRC for entry in files)
    except OSError:
        return False


def checksum(path: Path) -> int:
    crc = 0
    with path.open("rb") as file:
        while block := file.read(1 << 20):
            crc = zlib.crc32(block, crc)
    return crc


def is_unused(folder: Path) -> bool:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    finally:
        os.close(descriptor)
    return True


def unpack_once(bundle: Path, folder: Path) -> None:
    folder.parent.mkdir(mode=0o700, exist_ok=True)
    locks = [lock(folder.parent, fcntl.LOCK_SH)]
    folder.mkdir(exist_ok=True)
    marker = folder / "complete"
    marker.touch()
    locks.append(lock(marker, fcntl.LOCK_EX))
    is_first = is_unused(folder)
    lock(folder, fcntl.LOCK_SH)
    # The files and their bytecode are not synced to disk, so they are trusted only until the machine restarts.
    if marker.read_bytes() != boot_id() or (is_first and not is_intact(bundle, folder)):
        remove_contents(folder)
        try:
            extract(bundle, folder)
        except OSError:
            # The agent needs the disk space.
            remove_contents(folder)
            raise
        marker.write_bytes(boot_id())
    for descriptor in locks:
        os.close(descriptor)


def remove_contents(folder: Path) -> None:
    for part in ("app", "site", "interpreters"):
        shutil.rmtree(folder / part, ignore_errors=True)


def unpack_temporarily(bundle: Path) -> Path:
    folder, owner = Path(tempfile.mkdtemp(prefix="odeon-bundle-")), os.getpid()
    atexit.register(lambda: shutil.rmtree(folder, ignore_errors=True) if os.getpid() == owner else None)
    extract(bundle, folder)
    return folder


def own_interpreter(folder: Path, paths: list[str]) -> str:
    """Returns an interpreter that imports from `paths`, so that `sys.executable -m MODULE` finds the dependencies."""
    home = folder / "interpreters" / hashlib.sha256(ascii([sys.executable, paths]).encode()).hexdigest()[:16]
    listing = Path(sysconfig.get_path("purelib", "venv", {"base": str(home)})) / "bundle.pth"
    descriptor = lock(folder / "script", fcntl.LOCK_EX)
    if not listing.exists():
        venv.create(home, clear=True, symlinks=True)
        (home / "paths").write_text("".join(f"import site; site.addsitedir({path!a})\n" for path in paths))
        (home / "paths").rename(listing)
    os.close(descriptor)
    return str(home / "bin" / "python")


def run(folder: Path) -> None:
    """Runs the script as `python SCRIPT` or `python -m MODULE` would, or calls the entry point.

    The bundled packages take precedence over those of the host.
    """
    script = folder / "app" / (folder / "script").read_text(encoding="utf-8")
    sys.argv[0], sys.path[0] = str(script), str(script.parent)
    hosts_packages = [index for index, path in enumerate(sys.path) if path in site.getsitepackages()]
    position = min(hosts_packages, default=len(sys.path))
    hosts_paths = sys.path[position:]
    sys.path.insert(position, str(folder / "site"))
    site.addsitedir(str(folder / "site"))
    if (folder / "app" / "src").is_dir():
        sys.path.append(str(folder / "app" / "src"))
    # `addsitedir` has appended the folders that `.pth` files list.
    sys.path.sort(key=lambda path: path in hosts_paths)
    # `runpy` would restore the previous `__main__` before other threads and exit handlers have finished.
    module = sys.modules["__main__"] = types.ModuleType("__main__")
    module.__file__ = str(script)
    name = function = ""
    if (folder / "module").exists():
        root, name, function = (folder / "module").read_text(encoding="utf-8").split("\n")
        sys.path[0] = str(folder / "app" / root)
    sys.executable = own_interpreter(folder, sys.path)
    if name:
        module.__spec__, module.__package__ = importlib.util.find_spec(name), name.rpartition(".")[0]
        if function:
            sys.exit(pkgutil.resolve_name(f"{name}:{function}")())
    exec(compile(script.read_bytes(), script, "exec"), vars(module))


def main() -> None:
    bundle = Path(__file__).parent
    try:
        if given := os.environ.pop("ODEON_UNPACK_DIR", None):
            folder = Path(given).absolute()
            unpack_once(bundle, folder)
        else:
            folder = unpack_temporarily(bundle)
    except (OSError, zipfile.BadZipFile) as error:
        sys.exit(f"cannot unpack the bundle: {error}")
    run(folder)


if __name__ == "__main__":
    main()

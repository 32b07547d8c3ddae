"""`python -m odeon.bundle`, which `odeon deploy` runs."""

import argparse
import os
import sys
from pathlib import Path

from . import BundleError, build

# `odeon deploy` distinguishes this from the 1 of an interpreter that cannot import this package.
EXIT_REFUSED = 2


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m odeon.bundle", description="Pack a program for `odeon deploy`.")
    parser.add_argument("source", type=Path, help="the script, or its folder")
    parser.add_argument("output", type=Path, help="the file to write")
    parser.add_argument("--no-dependencies", action="store_true", help="use the packages installed on each host")
    arguments = parser.parse_args()
    is_local = "ODEON_BUNDLE_IS_LOCAL" in os.environ
    try:
        build(arguments.source, arguments.output, with_dependencies=not arguments.no_dependencies, is_local=is_local)
    except (BundleError, OSError, UnicodeError) as error:
        print(f"error: {error}", file=sys.stderr)
        return EXIT_REFUSED
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())

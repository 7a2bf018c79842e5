"""Fails if the source or the manual mentions a release before the previous one, outside the places that must.

Such a mention nearly always explains code that only earlier releases need, which is deleted. A comment that begins
with `stored data:` or `previous release:` exempts its line.
"""

import re
import subprocess
import sys
from typing import Final

_PATHS: Final = ("crdtmesh", "gossip", "proto", "sdks", "simulations", "deploy", "scripts", "docs", "README.md")
_SKIPPED: Final = (
    *("*/gen/*", "*/vendor/*", "sdks/*/wire/*", "*.json", "*.in", "*.sum", "*.mod", "*lock.yaml"),
    "docs/operations/upgrading.md",
    "docs/guides/spawn.md",  # it names the versions of Spawn's SDKs
    "docs/measurements.md",  # and this those of the peers
)
_OLD_VERSION: Final = r"(?<![\w.:/@=-])(?:0\.[1-9]|1\.0)\.0(?!\.?\d)"
_MARK: Final = re.compile("stored data:|previous release:")


def main() -> int:
    """Prints each unmarked mention, and returns the exit status."""
    command = ["git", "grep", "-nIP", _OLD_VERSION, "--", *_PATHS, *(f":!{each}" for each in _SKIPPED)]
    found = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)  # noqa: S603  # git
    unmarked = [line for line in found.stdout.splitlines() if not _MARK.search(line)]
    for line in unmarked:
        print(line)
    return 1 if unmarked or found.returncode > 1 else 0


if __name__ == "__main__":
    sys.exit(main())

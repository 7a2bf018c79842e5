"""Sets the repository's URL in all files: `python scripts/set_repository.py https://HOST/OWNER/NAME`.

Go finds a module by its path, so the module path in `sdks/go/go.mod` is derived from the URL. Both are placeholders
until this script runs. Run it once, before the first release is published.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
_ADDRESS: Final = re.compile(r"https://[\w.-]+(?:/[\w.-]+)+")


def names(root: Path) -> tuple[str, str]:
    """Returns the current URL of the repository, and the current path of the Go module."""
    package = json.loads((root / "sdks/typescript/package.json").read_text())
    (module,) = re.findall(r"^module (\S+)$", (root / "sdks/go/go.mod").read_text(), re.MULTILINE)
    return package["repository"]["url"].removeprefix("git+").removesuffix(".git"), module


def set_repository(root: Path, address: str, files: Iterator[Path]) -> None:
    """Replaces the repository URL and the Go module path in `files` of the checkout at `root`."""
    old, old_module = names(root)
    module = f"{address.removeprefix('https://')}/sdks/go"
    # The placeholder URL contains the placeholder module path, so replace both in one pass.
    path = re.compile(rf"{re.escape(old)}|{re.escape(old_module)}(?![\w-])")
    for file in files:
        text = file.read_text()
        changed = path.sub(lambda found: address if found[0] == old else module, text)
        if changed != text:
            file.write_text(changed)


def _run(*command: str) -> str:
    """Runs a tool and returns its output."""
    return subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout  # noqa: S603 - our words


def main() -> None:
    """Changes the checkout that this script is in."""
    address = sys.argv[1].removesuffix("/").removesuffix(".git") if len(sys.argv) == 2 else ""
    if not _ADDRESS.fullmatch(address):
        sys.exit("https://HOST/OWNER/NAME expected, the address of the repository")
    tracked = _run("git", "ls-files", "-z")
    named = (
        ROOT / name for name in tracked.split("\0") if name.endswith((".go", ".json", ".md", ".mod", ".py", ".toml"))
    )
    set_repository(ROOT, address, (path for path in named if path.is_file()))
    _run("gofmt", "-w", "sdks/go")  # the new path may change the order of imports


if __name__ == "__main__":
    main()

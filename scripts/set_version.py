"""Sets the version of the Python package and of the Go and TypeScript SDKs: `python scripts/set_version.py 1.2.3`."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
_VERSION: Final = r"\d+\.\d+\.\d+"

# For each file: the text that precedes the version.
PLACES: Final = {
    "pyproject.toml": r'^version = "',
    "crdtmesh/version.py": r'^__version__: Final = "',
    "sdks/go/version.go": r'^const Version = "',
    "sdks/typescript/src/version.ts": r"^export const VERSION = '",
    "sdks/typescript/package.json": r'^  "version": "',
    "sdks/typescript/package-lock.json": r'"name": "crdtmesh",\s+"version": "',
    "docs/guides/languages.md": r"-require \S+@v|/crdtmesh-",
}


def set_version(root: Path, version: str) -> None:
    """Writes the version into all files of a checkout.

    Raises:
        ValueError: the version is malformed, or a file has no version where one is expected. No file was changed.
    """
    if not re.fullmatch(_VERSION, version):
        raise ValueError(f"expected a version such as 1.2.3, got {version!r}")
    texts = {}
    for name, before in PLACES.items():
        text = (root / name).read_text(encoding="utf-8")
        texts[name], count = re.subn(rf"(?m)({before}){_VERSION}", rf"\g<1>{version}", text)
        if not count:
            raise ValueError(f"found no version in {name}")
    for name, text in texts.items():
        (root / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    try:
        set_version(ROOT, " ".join(sys.argv[1:]))
    except ValueError as error:
        sys.exit(str(error))

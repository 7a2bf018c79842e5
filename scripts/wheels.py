"""Builds a compiled wheel for each Python that is supported: `make wheels`, into `dist`.

The versions come from the classifiers in `pyproject.toml`. Each needs its interpreter on the path or in pyenv's folder,
but nothing is installed into it. `python scripts/wheels.py 3.12` builds for one version.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
_CLASSIFIER: Final = re.compile(r"Programming Language :: Python :: (\d+\.\d+)")


def supported(project: str) -> list[str]:
    """The versions of Python that a `pyproject.toml` names, such as `3.12`."""
    found = map(_CLASSIFIER.fullmatch, tomllib.loads(project)["project"]["classifiers"])
    return [match[1] for match in found if match]


def interpreter(version: str) -> str | None:
    """Returns a working interpreter of that version, or None."""
    ask = "import sys; print(*sys.version_info[:2], sep='.')"
    for path in _candidates(version):
        # pyenv puts a shim such as `python3.12` on the path, which fails unless that version is selected.
        ran = subprocess.run([path, "-c", ask], capture_output=True, text=True, check=False)  # noqa: S603
        if ran.stdout.strip() == version:
            return path
    return None


def _candidates(version: str) -> Iterator[str]:
    yield sys.executable
    if path := shutil.which(f"python{version}"):
        yield path
    pyenv = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    if os.access(pyenv, os.X_OK):  # PYENV_ROOT may be inherited from another user
        yield from map(str, sorted(pyenv.glob(f"versions/{version}.*/bin/python")))


def build(python: str) -> None:
    """Builds for one interpreter."""
    wheel = ["wheel", "--quiet", "--no-deps", "--wheel-dir", "dist", "."]
    environment = {**os.environ, "CRDTMESH_COMPILE": "1"}
    subprocess.run([sys.executable, "-m", "pip", "--python", python, *wheel], cwd=ROOT, env=environment, check=True)  # noqa: S603


def main(versions: list[str]) -> int:
    """Builds all wheels. Returns 1 if an interpreter is missing."""
    wanted = versions or supported((ROOT / "pyproject.toml").read_text())
    found = {version: interpreter(version) for version in wanted}
    for version, python in found.items():
        if python is None:
            print(f"no Python {version} found", file=sys.stderr)
            continue
        began_s = time.monotonic()
        build(python)
        print(f"Python {version}: {time.monotonic() - began_s:.0f} s", file=sys.stderr)
    return int(None in found.values())


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

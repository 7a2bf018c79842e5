"""Prints the oldest version of each dependency that `pyproject.toml` allows, for `pip install -r`.

`make setup` installs the newest versions, so the regular test suite does not cover the oldest.
"""

from __future__ import annotations

import re
import tomllib
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
_RANGE: Final = re.compile(r"(?P<name>[A-Za-z0-9._-]+)>=(?P<oldest>[0-9.]+)(?:,<[0-9.]+)?(?P<marker>;.+)?")


def oldest_versions(project: str) -> list[str]:
    """Returns `NAME==VERSION` with the oldest allowed version of each dependency.

    Raises:
        ValueError: a dependency has no lower bound.
    """
    versions = []
    for text in tomllib.loads(project)["project"]["dependencies"]:
        found = _RANGE.fullmatch(text)
        if found is None:
            raise ValueError(f"NAME>=OLDEST or NAME>=OLDEST,<LIMIT expected, got {text!r}")
        versions.append(f"{found['name']}=={found['oldest']}{found['marker'] or ''}")
    return versions


if __name__ == "__main__":
    print("\n".join(oldest_versions((ROOT / "pyproject.toml").read_text())))

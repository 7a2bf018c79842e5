"""What `test_container` shares with other tests."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[3]
CONTAINERFILE: Final = (ROOT / "deploy" / "Containerfile").read_text().replace("\\\n", "")


def instruction(name: str) -> list[str]:
    """Returns the arguments of ENTRYPOINT or CMD, with the start script's path in this checkout."""
    (words,) = re.findall(rf"^{name} (\[.*\])$", CONTAINERFILE, re.MULTILINE)
    start = str(ROOT / "deploy" / "container" / "start")
    return [start if word == "crdtmesh-start" else word for word in json.loads(words)]


def settings(target: str) -> dict[str, str]:
    """Returns the node settings of a Containerfile target."""
    found: dict[str, dict[str, str]] = {}
    stage = ""
    for line in CONTAINERFILE.splitlines():
        if from_ := re.fullmatch(r"FROM (\S+) AS (\S+)", line):
            stage = from_[2]
            found[stage] = dict(found.get(from_[1], {}))
        elif line.startswith("ENV "):
            found[stage] |= dict(re.findall(r"(CRDTMESH_\w+)=(\S+)", line))
    return found[target]

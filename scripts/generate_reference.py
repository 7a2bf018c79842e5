"""Generates the pages of the manual whose content is in the code. A test checks that they are current.

    make reference

The text comes from `--help`, from docstrings and from tables in the code, so nothing is written twice. Each
generated page says so below its title. The other pages of `docs/reference/` are handwritten, and are left alone.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
sys.path.append(str(ROOT))  # for `tests`, which is not installed

from reference.actor_kinds import actor_kinds  # noqa: E402
from reference.commands import commands, settings  # noqa: E402
from reference.data_types import data_types  # noqa: E402
from reference.hidden_entries import with_hidden_entries  # noqa: E402
from reference.http import http  # noqa: E402
from reference.membership import membership  # noqa: E402
from reference.metrics import metrics  # noqa: E402
from reference.python_sdk import python_sdk, python_states  # noqa: E402
from reference.services import services  # noqa: E402
from reference.warnings import warnings  # noqa: E402

TARGET: Final = ROOT / "docs" / "reference"
REPLICATION: Final = ROOT / "docs" / "internals" / "design" / "replication.md"
NOTE: Final = "Generated from the code by `scripts/generate_reference.py`."


def pages() -> dict[str, str]:
    """Returns the text of each generated page, by its file name."""
    made = {
        "settings.md": ("Settings", settings),
        "commands.md": ("Commands", commands),
        "python.md": ("Python SDK", python_sdk),
        "python-states.md": ("Python state classes", python_states),
        "types.md": ("Replicated data types", data_types),
        "actor-kinds.md": ("Features by kind of actor", actor_kinds),
        "grpc.md": ("gRPC services", services),
        "http.md": ("JSON over HTTP", http),
        "membership.md": ("Gossip library API", membership),
        "warnings.md": ("Warnings in the log", warnings),
        "metrics.md": ("Metrics", metrics),
    }
    return {name: f"# {title}\n\n{NOTE}\n\n{text().strip()}\n" for name, (title, text) in made.items()}


def generated_files(folder: Path) -> list[Path]:
    """Returns the pages in a folder that this script wrote."""
    return sorted(path for path in folder.rglob("*.md") if NOTE in path.read_text().splitlines())


def write(folder: Path, texts: dict[str, str]) -> None:
    """Replaces the generated pages in a folder."""
    for path in generated_files(folder):
        path.unlink()
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        (folder / name).write_text(text)


if __name__ == "__main__":
    write(Path(sys.argv[1]) if len(sys.argv) > 1 else TARGET, pages())
    REPLICATION.write_text(with_hidden_entries(REPLICATION.read_text()))

"""The command `python -m tests.sdks COMMAND...`: runs an SDK's program through the conformance suite."""

from __future__ import annotations

import asyncio
import sys
import tempfile
from pathlib import Path

from tests.sdks.driver import passes


def main(command: list[str]) -> str | None:
    """Runs all cases, and returns the failures as text."""
    if not command:
        return "a command expected: what starts the SDK's program"
    with tempfile.TemporaryDirectory() as folder:
        return "\n".join(asyncio.run(passes(command, Path(folder)))) or None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

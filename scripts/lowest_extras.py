"""Tries the oldest releases that the extras allow: others' packages bring them, and pip takes what is there.

    python scripts/lowest_extras.py

Makes an environment of its own, installs each requirement of the extras for users at its lower end, and runs the tests
of what uses it.
"""

import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]

EXTRAS: Final = ("otel", "testing", "text", "uvloop")

# What the tests themselves import.
TOOLS: Final = ("pytest", "pytest-asyncio", "pytest-xdist", "psutil", "PyYAML")

TESTS: Final = (
    "tests/unit/crdtmesh/crdts/yjs/test_text.py",
    "tests/unit/crdtmesh/crdts/yjs/test_text_updates.py",
    "tests/unit/crdtmesh/crdts/yjs/test_y_document.py",
    "tests/unit/crdtmesh/edge/documents",
    "tests/unit/crdtmesh/crdts/yjs/library",
    "tests/unit/crdtmesh/observability",
    "tests/e2e/test_tracing.py",
)


def lowest() -> list[str]:
    """The requirements of the extras, each at its lower end."""
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    found = [re.fullmatch(r"([\w-]+)>=([\w.]+).*", requirement) for extra in EXTRAS for requirement in extras[extra]]
    return [f"{each[1]}=={each[2]}" for each in found if each is not None]


def constraints(pins: list[str]) -> str:
    """Returns constraints.txt without the packages under test and OpenTelemetry's, which pin each other."""
    free = ("opentelemetry-", *(pin.partition("==")[0] + "==" for pin in pins))
    return "\n".join(line for line in (ROOT / "constraints.txt").read_text().splitlines() if not line.startswith(free))


def main() -> None:
    """Exits with the code of the tests."""
    pins = lowest()
    print(*pins)
    with tempfile.TemporaryDirectory(prefix="lowest-") as folder:
        subprocess.run([sys.executable, "-m", "venv", folder], check=True)  # noqa: S603
        python = str(Path(folder, "bin", "python"))
        install = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
        Path(folder, "constraints.txt").write_text(constraints(pins))
        install += ["--constraint", str(Path(folder, "constraints.txt"))]
        subprocess.run([*install, f"{ROOT}[{','.join(EXTRAS)}]", *pins, *TOOLS], check=True)  # noqa: S603
        subprocess.run([python, "-m", "pip", "uninstall", "--quiet", "--yes", "crdtmesh"], check=True)  # noqa: S603
        tests = [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *TESTS]
        sys.exit(subprocess.run(tests, cwd=ROOT, check=False).returncode)  # noqa: S603


if __name__ == "__main__":
    main()

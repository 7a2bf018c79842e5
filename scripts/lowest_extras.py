"""Tests the oldest versions that the extras allow, because pip keeps a version that is already installed.

    python scripts/lowest_extras.py

Creates a separate environment, installs the minimum version of each requirement of the user-facing extras, and runs the
tests of the code that uses it.
"""

import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]

EXTRAS: Final = ("otel", "testing", "text")

# What the tests themselves import.
TOOLS: Final = ("pytest", "pytest-asyncio", "pytest-xdist", "PyYAML")

TESTS: Final = (
    "tests/unit/crdtmesh/crdts/yjs/test_text.py",
    "tests/unit/crdtmesh/crdts/yjs/test_text_updates.py",
    "tests/unit/crdtmesh/crdts/yjs/test_y_document.py",
    "tests/unit/crdtmesh/edge/documents",
    "tests/unit/crdtmesh/crdts/yjs/library",
    "tests/unit/crdtmesh/observability",
    "tests/unit/crdtmesh/testing/cluster/test_outages.py::test_cluster_starts_at_the_given_time",
    "tests/e2e/deployment/test_tracing.py",
)


def lowest() -> list[str]:
    """Returns the requirements of the extras, each pinned to its minimum version."""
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
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)  # noqa: S603
        python = str(Path(folder, "bin", "python"))
        pip = [sys.executable, "-m", "pip", "--python", python]  # the pip of a new environment is older and slower
        install = [*pip, "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
        Path(folder, "constraints.txt").write_text(constraints(pins))
        install += ["--constraint", str(Path(folder, "constraints.txt"))]
        subprocess.run([*install, f"{ROOT}[{','.join(EXTRAS)}]", *pins, *TOOLS], check=True)  # noqa: S603
        subprocess.run([*pip, "uninstall", "--quiet", "--yes", "crdtmesh"], check=True)  # noqa: S603
        tests = [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *TESTS]
        sys.exit(subprocess.run(tests, cwd=ROOT, check=False).returncode)  # noqa: S603


if __name__ == "__main__":
    main()

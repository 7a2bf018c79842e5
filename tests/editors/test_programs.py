"""Editors find no error in the programs of the manual, the recipes and the examples, and mark misspelt imports."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.sdks.toolchains import ROOT, require, run, save_programs

HERE: Final = Path(__file__).parent
PYRIGHT: Final = HERE / "node_modules" / ".bin" / "pyright"
EXAMPLES: Final = "examples"

MISSPELT: Final = """
from crdtmesh import embeded
from crdtmesh.sdk import Clinet
from crdtmesh.crdts import OR_SETT
"""


def generate_classes(page: Path, place: Path) -> None:
    """Generates the classes that the programs of a page import from its contracts."""
    for name, text in re.findall(
        r"`(protos/\w+\.proto)`:\n\n```proto\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL
    ):
        (place / name).parent.mkdir(exist_ok=True)
        (place / name).write_text(text)
    if (place / "protos").exists():
        run(sys.executable, "-m", "crdtmesh.cli", "classes", "protos", folder=place)
    # Editors read the stubs. Those are protoc's code, which does not pass `mypy --strict`.
    for stub in place.glob("*_pb2.pyi"):
        stub.write_text(f"# mypy: ignore-errors\n{stub.read_text()}")
        stub.with_suffix(".py").unlink()


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder for each page that has programs, with the files that its readers save."""
    folder = tmp_path_factory.mktemp("programs")
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))):
        place = folder / re.sub(r"\W", "_", str(page.relative_to(ROOT).with_suffix(""))).lower()
        place.mkdir()
        save_programs(page, place, "127.0.0.1:9980")
        generate_classes(page, place)
        if not list(place.glob("*.py")):
            shutil.rmtree(place)
    assert len(list(folder.iterdir())) > 5
    return folder


@pytest.fixture(scope="module")
def cache(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A shared mypy cache, so that the SDK is analysed only once."""
    return tmp_path_factory.mktemp("cache")


def mypy(*arguments: str, folder: Path, cache: Path) -> str:
    """Runs mypy without this project's settings, and returns its output."""
    options = ("--strict", f"--cache-dir={cache}", "--no-error-summary", "--hide-error-context")
    command = [sys.executable, "-m", "mypy", f"--config-file={HERE / 'mypy.ini'}", *options, *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False).stdout


def pyright(folder: Path, **settings: object) -> list[str]:
    """The errors that pyright finds below a folder."""
    require("npm")
    if not PYRIGHT.exists():
        run("npm", "ci", "--no-audit", "--no-fund", folder=HERE)
    (folder / "pyrightconfig.json").write_text(json.dumps(settings))
    command = [str(PYRIGHT), "--outputjson", "--pythonpath", sys.executable, "--project", str(folder)]
    found = json.loads(subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout)
    assert found["summary"]["filesAnalyzed"]
    return [
        f"{Path(each['file']).relative_to(folder)}:{each['range']['start']['line'] + 1}: {each['message']}"
        for each in found["generalDiagnostics"]
        if each["severity"] == "error"
    ]


@pytest.mark.long
def test_mypy_finds_no_error_in_a_program_of_the_manual(programs: Path, cache: Path) -> None:
    said = "".join(mypy(".", folder=page, cache=cache) for page in sorted(programs.iterdir()) if page.is_dir())
    assert "" == said


@pytest.mark.long
def test_pyright_finds_no_error_in_a_program_of_the_manual(programs: Path) -> None:
    roots = [{"root": page.name} for page in sorted(programs.iterdir()) if page.is_dir()]
    assert [] == pyright(programs, executionEnvironments=roots)


@pytest.mark.long
def test_pyright_finds_no_error_in_an_example(tmp_path: Path) -> None:
    shutil.copytree(ROOT / EXAMPLES, tmp_path / EXAMPLES, ignore=shutil.ignore_patterns("node_modules"))
    assert [] == pyright(tmp_path)


def test_misspelt_imports_are_marked(tmp_path: Path, cache: Path) -> None:
    folder = tmp_path / "program"
    folder.mkdir()
    (folder / "misspelt.py").write_text(MISSPELT)
    said = mypy("misspelt.py", folder=folder, cache=cache)
    found = pyright(folder)
    assert (3, 3) == (said.count("error: Module"), len(found))


def planted_mistakes() -> list[int]:
    lines = (HERE / "typed_calls.py").read_text().splitlines()
    return [number for number, line in enumerate(lines, 1) if line.endswith("# mistake")]


def test_mypy_reports_exactly_the_planted_mistakes(cache: Path) -> None:
    said = mypy("typed_calls.py", folder=HERE, cache=cache)
    assert planted_mistakes() == sorted({int(line) for line in re.findall(r":(\d+): error", said)}), said


def test_pyright_reports_exactly_the_planted_mistakes(tmp_path: Path) -> None:
    shutil.copy(HERE / "typed_calls.py", tmp_path)
    found = pyright(tmp_path)
    assert planted_mistakes() == sorted({int(each.split(":")[1]) for each in found}), found


def test_mypy_confirms_every_assert_type_of_the_unit_tests(tmp_path: Path, cache: Path) -> None:
    # mypy skips code that it takes for unreachable, so a revealed type proves that each line was checked.
    count = 0
    for number, path in enumerate(sorted((ROOT / "tests" / "unit").rglob("*.py"))):
        text, found = re.subn(r"(?m)^( +)(.*\bassert_type\()", r"\1reveal_type(0); \2", path.read_text())
        count += found
        if found:
            (tmp_path / f"{path.stem}_{number}.py").write_text(text)
    said = mypy(".", folder=tmp_path, cache=cache)
    checked = re.findall(r"(?m)^(\S+) note: Revealed type", said)
    assert count == len(checked) > 0, said
    # Other lines pass wrong arguments on purpose.
    assert [] == [place for place in checked if f"{place} error" in said], said

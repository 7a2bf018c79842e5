"""The promises of docs/reference/stability.md about Python names."""

import re

import pytest

from tests.unit.public_api import LIST, ROOT, lines, public_names

IMPORT = re.compile(r"^\s*(?:from|import) ((?:crdtmesh|gossip)\b[\w.]*)(?: import (\([^)]*\)|[\w, ]+))?", re.MULTILINE)
USERS_CODE = (
    "README.md",
    "docs/getting-started/*.md",
    "docs/guides/*.md",
    "docs/operations/*.md",
    "examples/**/*.py",
    "crdtmesh/cli/actors/project/**/*.py.in",
)


@pytest.mark.stand_in
def test_public_names_and_signatures_equal_the_committed_list():
    advice = "name each break in the changelog, and run: python -m tests.unit.public_api"

    assert LIST.read_text().splitlines() == list(lines()), advice


def test_examples_guides_and_generated_projects_import_only_public_names():
    modules = public_names()
    public = {*modules, *(f"{module}.{name}" for module, names in modules.items() for name in names)}
    imported = {}
    for path in (path for pattern in USERS_CODE for path in ROOT.glob(pattern)):
        for module, names in IMPORT.findall(path.read_text()):
            found = [f"{module}.{name}" for name in re.findall(r"(\w+)(?: as \w+)?", names)]
            imported.update(dict.fromkeys(found or [module], path))

    assert "crdtmesh.sdk.System" in imported
    assert {} == {name: path for name, path in imported.items() if name not in public}

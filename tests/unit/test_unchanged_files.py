"""CI leaves out a test file of the previous release only if today's copy does exactly the same."""

import pytest

from tests.previous.unchanged import unchanged_files

TEST = "tests/unit/test_cart.py"
FILES = {
    "pyproject.toml": "[tool.pytest.ini_options]\n",
    "tests/conftest.py": "import tests.waits\n",
    "tests/waits.py": "",
    "tests/unit/carts.py": "from .prices import TEA\n",
    "tests/unit/prices.py": "TEA = 3\n",
    "tests/unit/unrelated.py": "",
    TEST: "import json\nfrom tests.unit import carts\n",
}


def unchanged(folder, *, in_both=None, today=None):
    release = FILES | (in_both or {})
    for checkout, files in (("release", release), ("today", release | (today or {}))):
        for name, text in files.items():
            (folder / checkout / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / checkout / name).write_text(text)
    return unchanged_files(folder / "release", folder / "today", ["tests/unit"])


def test_file_is_unchanged_if_only_unrelated_files_differ(tmp_path):
    assert [TEST] == unchanged(tmp_path, today={"tests/unit/unrelated.py": "changed = 1\n"})


@pytest.mark.parametrize("file", [*sorted(FILES.keys() - {"tests/unit/unrelated.py"}), "tests/unit/conftest.py"])
def test_file_is_changed_if_anything_that_it_loads_differs(tmp_path, file):
    assert [] == unchanged(tmp_path, today={file: FILES.get(file, "") + "changed = 1\n"})


@pytest.mark.parametrize(
    "code", ["Path(__file__)", "open('docs/README.md')", "load('examples.shops:system')", "pytest.mark.long"]
)
def test_file_is_changed_if_it_may_read_other_files_or_not_run_today(tmp_path, code):
    assert [] == unchanged(tmp_path, in_both={"tests/unit/prices.py": code})

"""One script sets the version everywhere."""

import shutil

import pytest

from crdtmesh.version import __version__
from scripts.set_version import PLACES, ROOT, set_version


@pytest.fixture
def checkout(tmp_path):
    for name in PLACES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def changed(checkout):
    return {name for name in PLACES if (checkout / name).read_text() != (ROOT / name).read_text()}


def test_all_files_have_the_version_of_the_python_package(checkout):
    set_version(checkout, __version__)

    assert set() == changed(checkout)


def test_new_version_reaches_every_file(checkout):
    set_version(checkout, "12.34.56")

    assert set(PLACES) == changed(checkout)
    assert 2 == (checkout / "sdks/typescript/package-lock.json").read_text().count("12.34.56")


def test_malformed_version_changes_nothing(checkout):
    with pytest.raises(ValueError, match=r"such as 1\.2\.3"):
        set_version(checkout, "v2")

    assert set() == changed(checkout)

"""One script sets the version everywhere."""

import shutil

import pytest

from crdtmesh.version import __version__
from scripts.set_version import GO_MODULE_PLACES, PLACES, ROOT, set_version

FILES = {*PLACES, *GO_MODULE_PLACES}


@pytest.fixture
def checkout(tmp_path):
    for name in FILES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def changed(checkout):
    return {name for name in FILES if (checkout / name).read_text() != (ROOT / name).read_text()}


def test_all_files_have_the_version_of_the_python_package(checkout):
    set_version(checkout, __version__)

    assert set() == changed(checkout)


def test_new_version_reaches_every_file(checkout):
    set_version(checkout, "3.34.56")

    assert FILES == changed(checkout)
    assert 2 == (checkout / "sdks/typescript/package-lock.json").read_text().count("3.34.56")


def test_go_module_stays_at_v1(checkout):
    set_version(checkout, "3.34.56")

    assert "crdtmesh v1.36.56\n" in (checkout / "crdtmesh/cli/actors/project/go/go.mod.in").read_text()
    assert "crdtmesh@v1.36.56 " in (checkout / "docs/guides/languages.md").read_text()


@pytest.mark.parametrize(("version", "cause"), [("v2", r"such as 2\.3\.4"), ("4.0.0", "Go module")])
def test_refused_version_changes_nothing(checkout, version, cause):
    with pytest.raises(ValueError, match=cause):
        set_version(checkout, version)

    assert set() == changed(checkout)

"""The folder of a page: what is served, and which folders are refused."""

import os

import pytest

from crdtmesh.edge.pages import files
from crdtmesh.edge.pages.files import Folder
from crdtmesh.errors import ConfigError


@pytest.fixture
def www(tmp_path):
    (tmp_path / "www").mkdir()
    (tmp_path / "www/index.html").write_text("<p>inn")
    return tmp_path / "www"


def test_only_web_files_within_the_folder_are_served(www):
    for name in ("app.js", "app.js.map", ".env", ".git/config.json", "key.pem", "mesh/socket.js", "a/index.html"):
        (www / name).parent.mkdir(exist_ok=True)
        (www / name).write_text(name)
    (www.parent / "secret.json").write_text("{}")
    links = {"out.json": "../secret.json", "up": "..", "key.txt": "key.pem", "git.json": ".git/config.json"}
    for name, target in (links | {"same.js": "app.js", "broken.js": "absent.js"}).items():
        (www / name).symlink_to(target)
    os.mkfifo(www / "pipe.txt")

    release = Folder(www, ()).read()

    assert ["/a/index.html", "/app.js", "/index.html", "/same.js"] == [*release.files]
    assert {"/.env", "/.git", "/app.js.map", "/key.pem", "/out.json", "/up"} <= {*release.skipped}
    assert b"a/index.html" == release.find("/a/").body


def test_name_that_macos_has_decomposed_is_found(www):
    (www / "cafe\u0301.PNG").write_bytes(b"x")

    assert "image/png" == Folder(www, ()).read().find("/caf\u00e9.PNG").content_type


def test_release_changes_with_the_contents_and_not_with_the_times(www):
    folder = Folder(www, ())
    first, state = folder.read().hash, folder.state()
    os.utime(www / "index.html", (1, 1))
    assert state != folder.state()
    assert first == folder.read().hash

    (www / "index.html").write_text("<p>pub")
    assert first != folder.read().hash


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (lambda www: (www / "index.html").unlink(), "has no index.html"),
        (lambda www: (www / "crdtmesh.toml").touch(), "contains crdtmesh.toml"),
        (lambda www: (www.parent / "data").symlink_to(www / ".data"), "contains the node's directory"),
        (lambda www: (www / "film.mp4").write_bytes(bytes(files.SIZE_BYTES_MAX)), "more than 16 MiB"),
        (lambda www: [(www / f"{n}.js").touch() for n in range(5)], "more than 5 files"),
        (lambda www: www.rename(www.parent / "gone"), "cannot read"),
    ],
)
def test_unsuitable_folder_is_refused(www, spoil, message, monkeypatch):
    monkeypatch.setattr(files, "FILES_MAX", 5)
    folder = Folder(www, [www.parent / "data"])
    assert folder.read().files

    spoil(www)

    with pytest.raises(ConfigError, match=message):
        folder.read()

"""Files with secrets."""

import contextlib
import os
import resource
import stat
from pathlib import Path

import pytest

from crdtmesh.identity import files
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import append_line, read_secret, write_secret


@pytest.fixture(autouse=True)
def _wide_umask() -> object:
    before = os.umask(0)
    yield
    os.umask(before)


def test_only_the_owner_may_read_what_is_written(tmp_path: Path) -> None:
    path = tmp_path / "folder" / "secret"
    write_secret(path, b"one")

    assert 0o600 == stat.S_IMODE(path.stat().st_mode)
    assert 0o700 == stat.S_IMODE(path.parent.stat().st_mode)
    assert b"one" == read_secret(path)
    assert [path] == list(path.parent.iterdir())


def test_a_file_is_never_overwritten_unless_asked(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    write_secret(path, b"one")

    with pytest.raises(IdentityError, match="never overwritten"):
        write_secret(path, b"two")
    assert b"one" == read_secret(path)

    write_secret(path, b"three", replaces=True)
    assert b"three" == read_secret(path)
    assert 0o600 == stat.S_IMODE(path.stat().st_mode)


def test_a_write_that_fails_leaves_the_old_file_and_nothing_beside_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "secret"
    write_secret(path, b"one")

    def fail(_: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(IdentityError, match="No space left"):
        write_secret(path, b"two", replaces=True)

    assert b"one" == path.read_bytes()
    assert [path] == list(tmp_path.iterdir())


@pytest.mark.parametrize("mode", [0o604, 0o640, 0o666])
def test_a_secret_that_others_may_read_is_refused(tmp_path: Path, mode: int) -> None:
    path = tmp_path / "secret"
    write_secret(path, b"one")
    path.chmod(mode)

    with pytest.raises(IdentityError, match="chmod 600"):
        read_secret(path)


def test_endless_file_is_not_read_completely(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    write_secret(path, bytes(files.FILE_SIZE_BYTES_MAX + 1))

    with pytest.raises(IdentityError, match="at most"):
        read_secret(path)
    with pytest.raises(IdentityError, match="No such file"):
        read_secret(tmp_path / "absent")


def test_lines_are_added_one_by_one(tmp_path: Path) -> None:
    path = tmp_path / "list"
    append_line(path, "one")
    append_line(path, "two")

    assert "one\ntwo\n" == path.read_text()
    assert 0o600 == stat.S_IMODE(path.stat().st_mode)


def test_failed_append_does_not_corrupt_other_lines(tmp_path: Path) -> None:
    path = tmp_path / "list"
    append_line(path, "one")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (6, limits[1]))
    try:
        with pytest.raises(IdentityError, match="No space left"):
            append_line(path, "two")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    append_line(path, "three")

    assert "one\ntw\nthree\n" == path.read_text()


@pytest.mark.parametrize(("mode", "is_read"), [(0o440, True), (0o640, True), (0o444, False), (0o660, False)])
def test_a_secret_that_root_has_mounted_for_a_group_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: int, is_read: bool
) -> None:
    path = tmp_path / "gossip.keys"
    path.write_bytes(b"key")
    path.chmod(mode)
    found = os.stat_result((stat.S_IFREG | mode, 0, 0, 1, 0, 10_001, 3, 0, 0, 0))
    monkeypatch.setattr(os, "fstat", lambda _: found)
    monkeypatch.setattr(os, "geteuid", lambda: 10_001)

    with contextlib.nullcontext() if is_read else pytest.raises(IdentityError, match="open to others"):
        assert b"key" == read_secret(path)

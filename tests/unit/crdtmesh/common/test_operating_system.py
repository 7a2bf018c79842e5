"""The fallbacks for builds of Python that lack Linux's newer system calls."""

import os
import subprocess

import pytest

from crdtmesh.common.operating_system import secret_file, wait_for_exit


@pytest.mark.parametrize("has_memfd", [True, False])
def test_secret_file_has_its_content_and_is_gone_afterwards(monkeypatch, has_memfd):
    if not has_memfd:
        monkeypatch.delattr(os, "memfd_create", raising=False)

    with secret_file(b"key") as path:
        assert b"key" == path.read_bytes()

    assert not path.exists()


def test_secret_file_on_disk_is_in_a_private_folder(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)

    with secret_file(b"key") as path:
        assert 0o700 == path.parent.stat().st_mode & 0o777


def test_wait_returns_while_the_process_runs_if_there_is_no_pidfd(monkeypatch):
    monkeypatch.delattr(os, "pidfd_open", raising=False)

    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        wait_for_exit(process.pid, fallback_s=0)
        assert process.poll() is None

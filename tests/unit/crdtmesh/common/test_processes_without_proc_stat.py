"""Processes are found although `/proc/stat` is hidden, as by systemd's `ProcSubset=pid`."""

import os
import sys

import psutil
import pytest

from crdtmesh.common import processes


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has that file")
def test_start_times_are_ordered_without_the_boot_time(monkeypatch):
    def hidden(_):
        raise FileNotFoundError("/proc/stat")

    monkeypatch.setattr(psutil.Process, "create_time", hidden)

    assert 0 < processes._status(os.getppid()).started <= processes._status(os.getpid()).started

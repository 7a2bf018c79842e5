"""Counting a process's file descriptors, also if none is free for the count itself."""

from __future__ import annotations

import errno
import math
import os
import resource

import pytest

from crdtmesh.observability.descriptors import descriptors, raise_limit


def test_a_process_without_descriptors_has_used_all(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (100, 4_096))
    monkeypatch.setattr(os, "listdir", lambda _: ["0"] * 89)
    assert (89, 100) == descriptors()

    def refuse(_: str) -> list[str]:
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    monkeypatch.setattr(os, "listdir", refuse)
    assert (100, 100) == descriptors()


def test_without_a_limit_none_is_ever_used_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    used, most = descriptors()
    assert (True, math.inf) == (used > 0, most)


@pytest.mark.parametrize(
    ("soft", "hard", "expected"),
    [(1_024, 4_096, [4_096]), (256, resource.RLIM_INFINITY, [10_240]), (65_536, resource.RLIM_INFINITY, [])],
)
def test_soft_limit_is_raised_to_a_finite_number_and_never_lowered(monkeypatch, soft, hard, expected):
    set_to = []
    monkeypatch.setattr(resource, "getrlimit", lambda _: (soft, hard))
    monkeypatch.setattr(resource, "setrlimit", lambda _, limits: set_to.append(limits[0]))

    raise_limit()

    assert expected == set_to

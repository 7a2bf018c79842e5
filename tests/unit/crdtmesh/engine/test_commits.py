"""The loop's wait for a commit. The store completes a commit inside `write`, or never, so no test depends on time."""

import asyncio
from collections.abc import Sequence
from queue import Empty
from types import SimpleNamespace

import pytest

from crdtmesh.engine import commits
from crdtmesh.engine.commits import COMMIT_WAIT_S, SMALL_BYTES_MAX, Commits
from crdtmesh.engine.ports import Counters
from crdtmesh.persistence.base import LogRecord, StateRecord, StoreWrite
from crdtmesh.replication.outputs import Persist

pytestmark = pytest.mark.stand_in

SMALL = LogRecord(b"x")


class Disk:
    """A store with a virtual clock. It records the loop's waits, and the commits that were reported."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.now_s = 0.0
        self.commit_s: float | None = 0.001
        self.waits_s: list[float] = []
        self.reported: list[int] = []
        self.seq = 0
        patch.setattr(commits, "time", SimpleNamespace(monotonic=lambda: self.now_s))
        patch.setattr(commits, "SimpleQueue", lambda: SimpleNamespace(put=lambda seq: None, get=self._wait))
        self.commits = Commits(self._write, lambda seq, _: self.reported.append(seq), Counters(), wait_s=COMMIT_WAIT_S)

    def commit(self, record: StoreWrite = SMALL, *, may_wait: bool = True) -> None:
        self.seq += 1
        self.commits.write(Persist(self.seq, [record]), may_wait=may_wait)

    def _write(self, seq: int, records: Sequence[StoreWrite]) -> None:
        if self.commit_s is not None:
            self.now_s += self.commit_s
            self.commits.finished(seq, None)

    def _wait(self, timeout: float) -> None:
        self.waits_s.append(timeout)
        if self.commit_s is None:
            raise Empty


@pytest.fixture
async def disk(monkeypatch: pytest.MonkeyPatch) -> Disk:
    """A disk whose first commit was fast."""
    disk = Disk(monkeypatch)
    disk.commit()
    await asyncio.sleep(0)
    return disk


async def test_small_commit_on_a_fast_disk_is_reported_at_once(disk: Disk) -> None:
    disk.commit()

    assert [1, 2] == disk.reported


async def test_loop_does_not_wait_for_a_large_commit_or_while_it_has_other_work(disk: Disk) -> None:
    disk.commit(LogRecord(bytes(SMALL_BYTES_MAX + 1)))
    disk.commit(StateRecord(b"key", b"checkpoint"))
    disk.commit(may_wait=False)
    await asyncio.sleep(0)

    assert [] == disk.waits_s
    assert 4 == disk.reported[-1]


async def test_hanging_disk_blocks_the_loop_once_and_its_commit_is_reported_only_when_done(disk: Disk) -> None:
    disk.commit_s = None
    for _ in range(3):
        disk.commit()
    await asyncio.sleep(0)

    assert [COMMIT_WAIT_S] == disk.waits_s
    assert [1] == disk.reported

    disk.commits.finished(4, None)
    await asyncio.sleep(0)

    assert [1, 4] == disk.reported


async def test_loop_waits_again_only_after_a_fast_commit(disk: Disk) -> None:
    counts = []
    for disk.commit_s in (0.004, 0.004, 0.001, 0.001):
        disk.commit()
        counts.append(len(disk.waits_s))

    assert [1, 1, 1, 2] == counts

"""When an open document writes its batched changes."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

from crdtmesh.edge.documents.write_batcher import WriteBatcher


async def test_first_write_is_immediate_and_later_writes_are_batched() -> None:
    gathering = WriteBatcher(cast("Any", SimpleNamespace(open_caller=lambda _: 1)))
    writers = [asyncio.Event() for _ in range(3)]
    first, second, third = writers
    gathering.wake(first.set)
    await first.wait()

    gathering.wake(second.set)
    gathering.wake(third.set)
    await second.wait()
    assert third.is_set()

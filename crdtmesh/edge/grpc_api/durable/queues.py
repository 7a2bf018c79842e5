"""Pauses queues, and lists and drops their work, in steps between which the node does its other work."""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Container, Iterator
from typing import Any, Final, NamedTuple

from crdtmesh.common.namesakes import Meaning, meaning_of
from crdtmesh.crdts.core import values
from crdtmesh.edge.grpc_api.calls.failures import done
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.runtime.durable.control.queue_control import Phase, Poll
from crdtmesh.runtime.durable.delivery.call_index import id_of
from crdtmesh.runtime.durable.jobs.agreement import CANCEL_NS
from crdtmesh.runtime.durable.jobs.records import CANCELLED, job_in
from crdtmesh.runtime.durable.tasks.task import ScheduledCall
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import STATE_CHANGED

BATCH: Final = 32
"""The tasks that one step examines. Cancelling as many jobs takes about 70 ms, and they share the voters' commits."""

BATCH_BYTES: Final = 4 << 20

CONFIRM_S: Final = 2.0
"""How long a pause may take to reach the linked nodes, before they are reported as not reached."""

POLL_S: Final = 0.05

RECALL_S: Final = 0.3
"""The wait before a drop, in which hosts return prefetched tasks, and the last starts of jobs are replicated."""


class Batch(NamedTuple):
    """One step of a listing or a drop.

    Attributes:
        tasks: the tasks that were found or dropped, with their phases.
        others: how many tasks matched the selector in other phases.
        undecided: how many jobs have no outcome yet, although they were cancelled.
    """

    tasks: list[tuple[ScheduledCall, Phase]]
    others: Counter[Phase]
    undecided: int = 0


class Queues:
    """An operator's commands about queues. They raise `Failed` if the node is read-only or shutting down."""

    def __init__(self, engine: Engine, pending: PendingCalls) -> None:
        self._engine = engine
        self._pending = pending
        self._control = engine.runtime.queues

    async def set_paused(self, selector: Selector, *, is_paused: bool) -> tuple[bool, set[str]]:
        """Pauses or resumes work. Returns whether that was a change, and the nodes that are known to have it."""
        type_url, _ = done(await self._pending.request(self._control.set_paused, selector, is_paused))
        clock = asyncio.get_running_loop().time
        until_s = clock() + CONFIRM_S
        while True:
            paused = await self._poll(selector, Poll.PAUSED)
            if is_paused:
                reached = {node for node, actions in paused.items() if selector.action in actions}
            else:
                reached = {node for node, actions in paused.items() if not actions}
            if len(reached) == len(paused) or clock() >= until_s:
                return type_url == STATE_CHANGED, reached
            await asyncio.sleep(POLL_S)

    async def find(self, selector: Selector, phase: Phase | None, hidden: Container[str] = ()) -> AsyncGenerator[Batch]:
        """Yields the selected work in one phase, or with None in all, except that of the `hidden` systems."""
        running = await self._running(selector, Poll.RUNNING)
        for tasks in _batches(self._control.scan(selector)):
            yield self._select([task for task in tasks if task.actor.system not in hidden], phase, running)
            await asyncio.sleep(0)

    async def meanings(self, selector: Selector, phase: Phase | None) -> set[Meaning]:
        """Returns what a selector's name stands for in the work that it selects, in one phase or with None in all."""
        found = {meaning_of(selector.actor, *actor) for actor in self._control.targets(selector)}
        if phase is None or len(found) < 2:
            return found
        batches = self.find(selector, phase)
        return {meaning_of(selector.actor, *task.actor) async for batch in batches for task, _ in batch.tasks}

    async def drop(self, selector: Selector, phase: Phase) -> AsyncGenerator[Batch]:
        """Drops the selected work in one phase, and yields each batch once its removal is on disk.

        It stops early if no job of a full batch could be cancelled, because the majority is then missing.
        """
        poll = Poll.WITHHOLD if phase is Phase.WAITING else Poll.RUNNING
        if poll is Poll.WITHHOLD:
            await self._poll(selector, poll, is_for_drop=True)
            await asyncio.sleep(RECALL_S)
        for tasks in _batches(self._control.scan(selector)):
            if not tasks:
                await asyncio.sleep(0)
                continue
            running = await self._running(selector, poll, is_for_drop=True)
            batch = await self._drop(self._select(tasks, phase, running))
            yield batch
            if batch.undecided == BATCH:
                break
        if poll is Poll.WITHHOLD:
            await asyncio.sleep(RECALL_S)  # the removals are replicated separately, and must arrive first
            await self._poll(selector, Poll.RELEASE, is_for_drop=True)

    async def drop_messages(self, names: set[str]) -> set[str]:
        """Drops the durable messages with these ids, wherever they are in a backlog. Returns the ids that it found."""
        dropped: set[str] = set()
        for tasks in _batches(self._control.scan_messages(names)):
            if tasks:
                done(await self._pending.request(self._control.drop, tasks))
                dropped.update(id_of(task.key) for task in tasks)
            if dropped == names:
                break
            await asyncio.sleep(0)
        return dropped

    async def _drop(self, batch: Batch) -> Batch:
        done(await self._pending.request(self._control.drop, [task for task, _ in batch.tasks]))
        names = [name for task, _ in batch.tasks if (name := job_in(task.key))]
        await asyncio.gather(*[self._pending.job_changed(name, None, timeout_ms=CANCEL_NS // 10**6) for name in names])
        jobs = [job for job in map(self._engine.runtime.jobs.find, names) if job is not None]
        left = {job.id for job in jobs if job.failure != CANCELLED}
        dropped = [(task, phase) for task, phase in batch.tasks if job_in(task.key) not in left]
        return Batch(dropped, batch.others, sum(not job.is_final for job in jobs))

    def _select(self, tasks: list[ScheduledCall], wanted: Phase | None, running: set[str]) -> Batch:
        batch = Batch([], Counter())
        for task in tasks:
            phase = self._control.phase_of(task, running)
            if phase is None:
                continue
            if wanted in (None, phase):
                batch.tasks.append((task, phase))
            else:
                batch.others[phase] += 1
        return batch

    async def _running(self, selector: Selector, poll: Poll, *, is_for_drop: bool = False) -> set[str]:
        responses = await self._poll(selector, poll, is_for_drop=is_for_drop)
        return {name for names in responses.values() for name in names}

    async def _poll(self, selector: Selector, poll: Poll, *, is_for_drop: bool = False) -> dict[str, list[str]]:
        _, payload = done(await self._pending.request(self._control.poll, selector, poll, is_for_drop))
        responses: Any = values.decode(payload)
        return dict(responses)


def _batches(scan: Iterator[ScheduledCall | None]) -> Iterator[list[ScheduledCall]]:
    """Groups the tasks of a scan. A batch is empty if none of its steps has found a task."""
    tasks: list[ScheduledCall] = []
    size_bytes = 0
    for steps, task in enumerate(scan, 1):
        if task is not None:
            tasks.append(task)
            size_bytes += len(task.payload)
        if steps % BATCH == 0 or size_bytes >= BATCH_BYTES:
            yield tasks
            tasks, size_bytes = [], 0
    yield tasks

"""Keeps a turn's durable calls and messages from starting before that turn is on this node's disk.

Otherwise a crash could undo a turn whose effect has already sent an email, or has written on another node. Only turns
without a ballot need this, because the others' calls are relayed after a majority has confirmed them. Peers need not
wait, because they receive such a write only after its commit.
"""

from collections.abc import Hashable
from typing import NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.durable_calls import is_block
from crdtmesh.runtime.durable.tasks.task import ScheduledCall, TaskList
from crdtmesh.runtime.state.durable_calls import DurableCall, OutboxWrite
from crdtmesh.runtime.topics.message_blocks import message_key, message_name


class HeldTask(NamedTuple):
    """A task that stays taken from its source until its turn is committed."""

    task_list: TaskList
    task: ScheduledCall


class UncommittedTasks:
    """The tasks that local turns have stored since the last commit. Each leaves when its commit succeeds or fails."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._count = 0
        self._keys: dict[Hashable, list[EntryKey]] = {}
        self._tasks: dict[EntryKey, HeldTask | None] = {}

    def add(self, write: OutboxWrite, now_ns: int) -> None:
        """Records the tasks that a turn has just written, unless their durability rule needs no wait."""
        if self._replica.is_settled:
            return
        self._count += 1
        ticket = ("uncommitted", self._count)
        keys = self._keys[ticket] = [_key_of(call, write.state) for call in write.calls]
        for key in keys:
            self._tasks.setdefault(key, None)
        self._replica.barrier(ticket)

    def hold(self, task_list: TaskList, task: ScheduledCall) -> bool:
        """Keeps a task if its turn is not committed yet. Returns whether it did."""
        if task.key not in self._tasks:
            return False
        self._tasks[task.key] = HeldTask(task_list, task)
        return True

    def release(self, ticket: Hashable) -> list[HeldTask]:
        """Removes and returns the tasks that were held for a commit; none for another component's ticket."""
        tasks = [self._tasks.pop(key, None) for key in self._keys.pop(ticket, [])]
        return [held for held in tasks if held is not None]


def _key_of(call: DurableCall, state: EntryKey) -> EntryKey:
    key, _ = call.part(state)
    return message_key(key, message_name(call.name)) if is_block(key) else key

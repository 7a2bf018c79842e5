"""Cancels calls by their caller-assigned id, at the request of a client or of a turn.

A call that is far from due is removed at once, ahead of any backlog. If it is due within a minute, each heard peer must
confirm that. If it is due within seconds, its owner may be about to start it, so the node first asks all linked
nodes to *withhold* the call, that is, not to start it. Each node reports whether it has started the call, and if
no node has, the call is removed. A node that has not received the call yet might start it on arrival, so in that case
all nodes are asked again, this time with the id that is derived from the call's key (`id_of`). An unreachable node
cannot be asked, so cancelling is best effort during a partition.

A node that has just started catches up before it cancels or replaces a call, because the call may have been created or
postponed meanwhile. If it finds no majority, it removes the calls that it has, and reports an unknown outcome.

A turn's cancellation is an outbox call that names the keys to remove (`turns.outbox.outbox_calls`), so it takes effect
only if the turn does. The node that wrote the cancellation executes it at once. If the cancellation is still stored
after a pause, any other node executes it. Calls that could start during that pause are removed by every node at once.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from crdtmesh.common.call_metadata import CHAIN_METADATA
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.calls.scheduled_calls import RECHECK_NS, ScheduledCalls
from crdtmesh.runtime.durable.calls.shared_calls import SharedCalls
from crdtmesh.runtime.durable.delivery.call_index import CallIndex
from crdtmesh.runtime.durable.delivery.dispatcher import Dispatcher
from crdtmesh.runtime.durable.jobs.records import DROPPED
from crdtmesh.runtime.durable.jobs.reply_actions import answer_submission
from crdtmesh.runtime.durable.tasks.finished_tasks import FinishedTasks
from crdtmesh.runtime.durable.tasks.own_work import is_own
from crdtmesh.runtime.durable.tasks.retry import MS_NS
from crdtmesh.runtime.durable.tasks.task import TIME_MS_MAX, ScheduledCall, due_time_of
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.state.durable_calls import cancelled_keys

FAR_MS: Final = 5_000
"""A call due more than this far in the future cannot have started on any node."""


class Cancellation:
    """The local steps of cancelling durable calls: finding them, keeping them from starting, and removing them."""

    def __init__(
        self,
        kernel: Kernel,
        calls: ScheduledCalls,
        index: CallIndex,
        dispatcher: Dispatcher,
        shared: SharedCalls,
        finished: FinishedTasks,
    ) -> None:
        self._kernel = kernel
        self._calls = calls
        self._index = index
        self._dispatcher = dispatcher
        self._shared = shared
        self._finished = finished

    def is_unshared(self, name: str) -> bool:
        """Whether this node wrote the call with this id (`id_of`), and no majority is known to have it."""
        for key in self._index.keys(name):
            view = self._kernel.replica.read(key)
            if view is not None and is_own(self._kernel, key, min(view.store), "") and key not in self._shared:
                return True
        return False

    def far_from_due(self, system: str, call_id: str) -> list[ScheduledCall]:
        """Returns the calls with this caller-assigned id if all are due more than `FAR_MS` from now; otherwise [].

        Such calls can be removed without asking other nodes whether they have started.
        """
        keys = self._index.named(system, call_id)
        if any(due_time_of(key) <= self._kernel.agreed_ms + FAR_MS for key in keys):
            return []
        return [call for call in map(self._calls.find, keys) if call is not None]

    def withhold(self, system: str, call_id: str, expected: Iterable[str]) -> list[tuple[ScheduledCall, bool]]:
        """Keeps the calls with this id from starting here. Returns (call, has already started here) pairs.

        The pairs include the calls with this id that have ended here recently.

        Args:
            expected: the ids, from `id_of`, of matching calls that other nodes have reported. These calls are kept from
                starting even if they arrive here later.
        """
        self._dispatcher.withhold_ids(expected)
        calls = [call for call in map(self._calls.find, self._index.named(system, call_id)) if call is not None]
        found = [(call, not self._dispatcher.withhold(call.key)) for call in calls]
        return [*found, *[(call, True) for call in self._dispatcher.recently_ended(system, call_id)]]

    def remove(self, keys: Iterable[EntryKey], chain_ms: int = TIME_MS_MAX) -> None:
        """Removes the tasks that are still stored. A handler that has started keeps running, and is not retried.

        Args:
            chain_ms: when the cancelling turn's chain began. A client is later than any chain.

        Raises:
            ReplicationError: the node is read-only.
        """
        for key in keys:
            if (task := self._calls.find(key)) is not None:
                answer_submission(self._kernel, self._calls, task, DROPPED)
                self._dispatcher.withdrawn(key)
                with self._kernel.replica.ahead():  # a peer that has yet to get the call then never sees it
                    if not task.may_be_requested_again(chain_ms):
                        self._finished.record_cancelled([task])
                    self._calls.clear(key, wall_ms=self._kernel.wall_ms)

    def carry_out(self, request: ScheduledCall) -> None:
        """Executes a cancellation that an actor's turn has requested: removes the named calls, then the request."""
        with suppress(ReplicationError):  # this node is read-only, so another node executes the cancellation
            self.remove([*self._named_by(request), request.key], _chain_ms(request))

    def remove_imminent(self, request: ScheduledCall) -> None:
        """Removes the calls of another node's cancellation that could start before this node checks it again.

        The writer may have crashed after its reply. The request stays, because it may name calls that are not here.
        """
        until_ms = self._kernel.agreed_ms + RECHECK_NS // MS_NS + FAR_MS
        with suppress(ReplicationError):  # this node is read-only
            self.remove([key for key in self._named_by(request) if due_time_of(key) <= until_ms], _chain_ms(request))

    def _named_by(self, request: ScheduledCall) -> list[EntryKey]:
        """Returns the keys of the stored calls that a turn's cancellation names."""
        calls = map(self._calls.find, cancelled_keys(request.payload))
        return [call.key for call in calls if call is not None and call.call_id]


def _chain_ms(request: ScheduledCall) -> int:
    """Returns the time of a cancellation's chain (stored data: 0 for one of 1.0.0, which has none)."""
    text = request.metadata.get(CHAIN_METADATA, "")
    return int(text) if text.isdecimal() else 0

"""Moving out: takes kept calls out of an opaque state, once a majority has confirmed the value that has them.

The event that takes a call out of the value puts it beside the state, where the scheduler finds it. The turn that asked
for the call waits until a majority has that event; a turn that merely saw the value does not. Calls that were confirmed
in one turn of the loop share a write, as far as an event has room for them.

An activation that was overtaken moves nothing. The next one finds the calls in the value that it goes on from, and
moves them out when its first turn is confirmed. `InDoubtWrites` tells the waiting callers when that was done.
"""

from collections.abc import Mapping

from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.options import COMPANIONS_PER_EVENT_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Activation
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.turns.ballot_writes import is_newest, write_calls_out
from crdtmesh.runtime.turns.outbox_calls import OutboxCalls
from crdtmesh.runtime.turns.replies import Replies


class OutboxRelay:
    """Moves calls out of the states of one node's activations.

    Args:
        replies: has the turns whose value is confirmed and holds calls.
        left: names them.
        activations: those whose state is an entry, by the entry.
    """

    def __init__(
        self, kernel: Kernel, replies: Replies, left: OutboxCalls, activations: Mapping[EntryKey, Activation]
    ) -> None:
        self._kernel = kernel
        self._replies = replies
        self._left = left
        self._activations = activations

    def run(self, *, now_ns: int) -> None:
        """Moves out the calls confirmed since the last time, and lets the turns go on that wait for nothing more."""
        turns, self._replies.carrying = self._replies.carrying, []
        confirmed: dict[Activation, set[str]] = {}
        for turn in turns:
            assert turn.activation is not None
            confirmed.setdefault(turn.activation, set()).update(call.name for call in turn.carried)
        has_moved = {activation: self._move(activation, names) for activation, names in confirmed.items()}
        for turn in turns:
            assert turn.activation is not None
            carried, turn.carried = turn.carried, ()
            name = self._left.turn_name(turn)
            if not any(call.name.startswith(name) for call in carried):
                self._replies.end_held(turn)
            elif has_moved[turn.activation]:
                turn.run = None
                self._replies.hold_seen(turn.activation, turn, turn.type_url, turn.payload, now_ns=now_ns)
            else:
                self._replies.doubtful.append(turn)

    def _move(self, activation: Activation, names: set[str]) -> bool:
        """Writes the state without these calls, and the calls beside it; False when the activation was overtaken."""
        assert activation.key is not None
        entry = self._kernel.replica.written(activation.key)
        history = opaque.NO_LINEAGE if entry is None else opaque.lineage_in(entry.store)
        if not is_newest(self._activations, activation, history):
            return False
        calls = [call for call in history.calls if call.name in names]
        try:
            for first in range(0, len(calls), COMPANIONS_PER_EVENT_MAX):
                some = calls[first : first + COMPANIONS_PER_EVENT_MAX]
                write_calls_out(self._kernel.replica, activation, some, wall_ms=self._kernel.wall_ms)
        except (CrdtError, ReplicationError):
            return False
        return True

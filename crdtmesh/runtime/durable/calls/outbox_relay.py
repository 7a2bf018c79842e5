"""Outbox relay: moves durable calls out of an opaque state, once a majority has confirmed the value that holds them.

One replication event removes a call from the value and creates its companion entry, where the scheduler finds it. The
turn that requested the call waits until a majority has that event; a turn that only read the value does not wait. Calls
that were confirmed in the same loop iteration are moved together, as many as fit into one event.

An activation that a higher ballot has preempted relays nothing. The actor's next activation finds the calls in the
state that it reads, and relays them when its first turn is confirmed. `InDoubtWrites` then replies to the waiting
callers.
"""

from collections.abc import Mapping

from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.options import COMPANIONS_PER_EVENT_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.turns.outbox.outbox_calls import OutboxCalls
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes.ballot_writes import is_newest, write_calls_out


class OutboxRelay:
    """Moves confirmed outbox calls from the states of this node's actors to entries of their own, so that they run.

    Args:
        replies: holds the turns whose state, now confirmed by a majority, contains outbox calls.
        outbox: derives the operation ids of a turn's outbox calls.
        activations: the stateful activations, by the key of their state.
    """

    def __init__(
        self, kernel: Kernel, replies: Replies, outbox: OutboxCalls, activations: Mapping[EntryKey, Activation]
    ) -> None:
        self._kernel = kernel
        self._replies = replies
        self._outbox = outbox
        self._activations = activations

    def run(self, *, now_ns: int) -> None:
        """Moves the outbox calls that a majority has just confirmed out of their states, so that they can run.

        The reply of a turn that requested one of these calls is held until a majority has stored the move. If the move
        fails, that turn's outcome is in doubt (`InDoubtWrites`). Waiting turns that requested none of these calls get
        their replies now.
        """
        turns, self._replies.awaiting_relay = self._replies.awaiting_relay, []
        confirmed: dict[Activation, set[str]] = {}
        for turn in turns:
            assert turn.activation is not None
            confirmed.setdefault(turn.activation, set()).update(call.name for call in turn.to_relay)
        has_moved = {activation: self._move(activation, names) for activation, names in confirmed.items()}
        for turn in turns:
            assert turn.activation is not None
            to_relay, turn.to_relay = turn.to_relay, ()
            name = self._outbox.turn_name(turn)
            if not any(call.name.startswith(name) for call in to_relay):
                self._replies.end_held(turn)
            elif has_moved[turn.activation]:
                turn.run, own_write = None, turn.stamp
                self._replies.hold_seen(turn.activation, turn, turn.type_url, turn.payload, now_ns=now_ns)
                # The turn's outcome depends on its own write. If only the move is lost, the next activation repeats it.
                turn.stamp = own_write
            else:
                self._replies.in_doubt.append(turn)

    def _move(self, activation: Activation, names: set[str]) -> bool:
        """Moves the named outbox calls from an activation's state to entries of their own.

        Returns False if another activation has taken over the state, or if a write failed.
        """
        assert activation.key is not None
        entry = self._kernel.replica.written(activation.key)
        lineage = opaque.NO_LINEAGE if entry is None else opaque.lineage_in(entry.store)
        if not is_newest(self._activations, activation, lineage):
            return False
        calls = [call for call in lineage.calls if call.name in names]
        try:
            for first in range(0, len(calls), COMPANIONS_PER_EVENT_MAX):
                some = calls[first : first + COMPANIONS_PER_EVENT_MAX]
                write_calls_out(self._kernel.replica, activation, some, wall_ms=self._kernel.wall_ms)
        except CrdtError, ReplicationError:
            return False
        return True

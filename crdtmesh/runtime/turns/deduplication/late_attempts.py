"""Late attempts: attempts of stored work that have outlived their node's lease, so that another node may have run it.

Once that node has finished the work, single-writer states drop the ids of its nested calls and routes. The handler
of the first attempt may still be running, and its calls go through when the partition heals:

    n2   starts the task | partition ........................................... heals | its nested call arrives at n3
    n1                       takes over, calls n3, removes the task
    n3                                   applies the call     drops its id, restarts

So a late attempt's call whose id may have been dropped runs only if its work is still stored, because the id would then
be held (`state.held_ids`). A stored copy of a task that has succeeded (`state.ancestry`) does not count. Attempts that
have kept their lease are not checked, because their calls often reach a node before their work does, and would wait.
"""

from crdtmesh.common.work_tags import WorkTag
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.turns.deduplication.task_pins import StoredWork


def is_late(kernel: Kernel, work: WorkTag) -> bool:
    """Whether an attempt has been without a lease at some time, here or at a node that passed its call on."""
    if not work.due_ms:
        return False
    lease = kernel.lease
    return work.is_late or not lease.is_current or lease.since_ns > work.started_ns


class LateAttempts:
    """Finds out whether the work of a late attempt has ended."""

    def __init__(self, kernel: Kernel, work: StoredWork) -> None:
        self._kernel = kernel
        self._work = work
        # The latest catch-up round, and when it began. It serves all calls that had arrived by then.
        self._round = 0
        self._round_ns = -1

    def is_open(self, turn: Turn) -> bool | None:
        """Whether a queued call's work is still stored. None until this node has caught up; ask again after that."""
        lease = self._kernel.lease
        if not lease.is_current:  # this node may lack the work's removal
            return None
        is_stored = self._work.is_stored(turn.work.owner)
        if is_stored:
            return True
        # Work that was submitted in the partition may still be on its way from the sender.
        if is_stored is None or turn.queued_ns > self._round_ns:
            self._round = lease.begin_catch_up()
            self._round_ns = self._kernel.now_ns
        peer = None if turn.caller is None else turn.caller.peer
        senders = [] if peer is None else [peer]
        has_caught_up = lease.has_caught_up(self._round) and lease.has_caught_up_with(self._round, senders)
        return False if has_caught_up and is_stored is False else None

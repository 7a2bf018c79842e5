"""Planted bugs in the rules for sending a write before its commit."""

from collections.abc import Collection, Sequence

from crdtmesh.replication import early_sends
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.event_writer import EventWriter
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.state.entries.events import Event
from simulations.outages.early_sends import increment_shares_a_lost_commit, writer_loses_what_it_has_sent
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted


def send_a_crdt_update_early(patch: Patch) -> None:
    """Violates: only a write under a ballot leaves before its commit, because other retries are applied again."""

    def expect(self: EventWriter, system: str, event: Event, early_under: Ballot | None) -> bool:
        return original(self, system, event, Ballot(1, self._kernel.systems.clock.replica_id))

    original = EventWriter._expect
    patch.setattr(EventWriter, "_expect", expect)


def send_early_to_non_voters(patch: Patch) -> None:
    """Violates: only voters get a write before its commit, because only they are asked before a tombstone goes."""

    def push(kernel: Kernel, message: bytes, voters: Collection[str]) -> bool:
        return original(kernel, message, kernel.outbox.peers)

    original = early_sends.push
    patch.setattr(early_sends, "push", push)


PLANTED: Sequence[Planted] = (
    Planted(send_a_crdt_update_early, history=increment_shares_a_lost_commit),
    Planted(send_early_to_non_voters, history=writer_loses_what_it_has_sent),
)
"""The bugs of this module."""

"""Encodes and sends the coordinator's requests, and sends entries to voters that lack events."""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication import early_sends
from crdtmesh.replication import messages as wire
from crdtmesh.replication.anti_entropy.read_repair import entry_messages
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.coordinator.requests import Batch, QuorumRead
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.shards.shard import Shard


class RequestSender:
    """Sends a coordinator's requests to voters."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel

    def confirm(self, peer: str, batch: Batch, *, is_refused: bool = False) -> None:
        """Asks a voter to confirm the events of a batch.

        Writes under ballots are sent as ACCEPT. Other writes are sent as CONFIRM.
        A voter may refuse a CONFIRM if it has promised a ballot for one of the entries. With `is_refused` the batch is
        then sent as ACCEPT, whose response names these entries. An ACCEPT may leave before the local commit.
        """
        batch.asked[peer] = None
        # An urgent request makes the voter report missing events, which are then sent to it directly. If pushes travel
        # from neighbour to neighbour, every request is urgent, because waiting for the push would be slow.
        is_urgent = batch.widen_ns is None or self._kernel.options.push_interval_ns > 0
        request = quorum_wire.Confirm(batch.shard.number, batch.number, is_urgent, batch.events, tuple(batch.claims))
        has_claims = batch.claims and (is_refused or not batch.has_no_ballot)
        kind, write = (
            (wire.Kind.ACCEPT, quorum_wire.write_accept)
            if has_claims
            else (wire.Kind.CONFIRM, quorum_wire.CONFIRM.write)
        )
        body = body_of(batch.shard.table, write, request)
        kernel, system = self._kernel, batch.shard.system
        if batch.claims and all(early_sends.permits(kernel, system, claim.ballot) for claim in batch.claims):
            early_sends.send(kernel, peer, wire.header(kind, kernel.options.shards, system) + body)
        else:
            kernel.send_body(peer, kind, body, system)

    def read(self, peer: str, read: QuorumRead) -> None:
        """Asks a voter for its state of an entry (READ), and also for a promise if the read has a ballot (PREPARE)."""
        read.asked[peer] = None
        key = read.key
        systems = self._kernel.systems
        shard = systems.find(key.system, read.shard)
        applied = CausalContext(systems.draft(key.system).table) if shard is None else shard.applied
        name = EntryName(key.key, key.type_name)
        request = quorum_wire.Read(read.shard, read.number, name, applied, read.ballot)
        is_read = read.ballot is None
        kind, write = (
            (wire.Kind.READ, quorum_wire.READ.write) if is_read else (wire.Kind.PREPARE, quorum_wire.write_prepare)
        )
        body = body_of(applied.table, write, request)
        self._kernel.send_body(peer, kind, body, key.system)

    def send_entries(self, peer: str, shard: Shard, theirs: CausalContext, numbers: list[int]) -> None:
        """Sends a voter what it lacks of the entries with these numbers. `theirs` is the events that it has applied."""
        clock = self._kernel.systems.clock.time
        for message in entry_messages(shard, theirs, numbers, options=self._kernel.options, clock=clock)[0]:
            self._kernel.send(peer, message)

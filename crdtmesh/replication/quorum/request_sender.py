"""Questions of the coordinator to voters, as messages, and the entries that it sends to a voter that lacks events."""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication import messages as wire
from crdtmesh.replication.anti_entropy.read_repair import entry_messages
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.requests import Batch, QuorumRead
from crdtmesh.replication.state.events import EntryName
from crdtmesh.replication.state.shard import Shard


class RequestSender:
    """Sends the questions of a coordinator."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel

    def confirm(self, peer: str, batch: Batch, *, is_refused: bool = False) -> None:
        """Asks a voter to confirm the events of a batch; after a refusal, to say which claims it refuses."""
        batch.asked[peer] = None
        # Pushes that are passed on take their time: a voter that lacks the events says so, and is sent them.
        is_urgent = batch.widen_ns is None or self._kernel.options.push_interval_ns > 0
        question = quorum_wire.Confirm(batch.shard.number, batch.number, is_urgent, batch.events, tuple(batch.claims))
        has_claims = batch.claims and (is_refused or not batch.has_no_ballot)
        kind, write = (
            (wire.Kind.ACCEPT, quorum_wire.write_accept)
            if has_claims
            else (wire.Kind.CONFIRM, quorum_wire.CONFIRM.write)
        )
        body = body_of(batch.shard.table, write, question)
        self._kernel.tell(peer, kind, body, batch.shard.system)

    def read(self, peer: str, gathering: QuorumRead) -> None:
        """Asks a voter for its state of an entry, and perhaps to promise a ballot."""
        gathering.asked[peer] = None
        key = gathering.key
        systems = self._kernel.systems
        shard = systems.find(key.system, gathering.shard)
        applied = CausalContext(systems.draft(key.system).table) if shard is None else shard.applied
        name = EntryName(key.key, key.type_name)
        question = quorum_wire.Read(gathering.shard, gathering.number, name, applied, gathering.ballot)
        is_read = gathering.ballot is None
        kind, write = (
            (wire.Kind.READ, quorum_wire.READ.write) if is_read else (wire.Kind.PREPARE, quorum_wire.write_prepare)
        )
        body = body_of(applied.table, write, question)
        self._kernel.tell(peer, kind, body, key.system)

    def send_entries(self, peer: str, shard: Shard, theirs: CausalContext, numbers: list[int]) -> None:
        """Sends a voter the entries of which it lacks events."""
        clock = self._kernel.systems.clock.time
        for message in entry_messages(shard, theirs, numbers, options=self._kernel.options, clock=clock)[0]:
            self._kernel.send(peer, message)

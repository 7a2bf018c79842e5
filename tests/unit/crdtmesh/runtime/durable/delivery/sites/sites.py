"""Meshes of hand-driven nodes that can crash, and a line between two of them that can lose and delay messages."""

import contextvars
import random
from itertools import count
from typing import Any

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.edge.access import Access
from crdtmesh.edge.site_calls import with_site
from crdtmesh.identity.tokens import TokenEntry, hash_of
from crdtmesh.node.remote.batches import Origin
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import Call, CallExtra, CallFailure, TurnEffects
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.refusals import for_caller
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.testing.cluster.world.store_image import StoreImage
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import CALLER, TYPE_URL, Node, Reply, definition

OFFICE = "office"
LEDGER = ActorAddress(OFFICE, "ledger")
LEDGER_KEY = EntryKey(OFFICE, "ledger", "LWWRegister")
STEP_MS = 500


class DiskNode(Node):
    """A node that can start again from what it has written."""

    def __init__(self, name: str, mesh: str, **options: Any) -> None:
        super().__init__(name, is_new=True)
        self.image = StoreImage()
        self.options = RuntimeOptions(**options)
        self.replication = ReplicationOptions()
        self._rng = random.Random(mesh + name)
        self.start()

    def start(self) -> None:
        replica = self.replica = Replica(
            self.replication,
            node=self.name,
            replica_id=self._rng.randbytes(16),
            rng=self._rng,
            now_ns=self.now_ns,
            wall_ms=self.wall_ms,
        )
        replica.load(self.image.load())
        self.runtime = Runtime(
            self.options,
            placement=Placement(self.name, b"key"),
            replica=replica,
            encode_state=lambda *_: b"",
            now_ns=self.now_ns,
        )
        self.runtime.upgrade.latch()
        self.pushes, self.calls_to_peers, self.turns = [], [], {}

    def persist(self, output: Persist) -> None:
        self.image.apply(output.records)


class Mesh(Cluster):
    """Voters that can be partitioned and restarted."""

    def __init__(self, name: str, names: str, **options: Any) -> None:
        self.name = name
        self.nodes = {each: DiskNode(each, name, **options) for each in names}
        self.links, self.hosts, self.turns = set(), {}, {}
        self[names[0]].enlist(*names)
        for each in names:
            self.started(each)
        self.heal()
        self.run(1_000)

    def started(self, name: str) -> None:
        """Connects what a node has after its start."""

    def crash(self, name: str) -> None:
        """Restarts a node, without links. The messages that it has not sent yet are lost."""
        self[name].pushes.clear()
        self[name].calls_to_peers.clear()
        self.isolate(name)
        self[name].start()
        self.started(name)
        self.announce()

    def step(self) -> None:
        for node in self.nodes.values():
            node.advance(STEP_MS)
        self.deliver()


class Office(Mesh):
    """Its single-writer ledger appends each call's argument to its state.

    Attributes:
        error: the message with which the handler fails; empty if it works.
        workflow: the further calls that each turn requests.
        runs: the arguments of all turns.
        runner: the node that has run the latest turn.
    """

    def __init__(self, names: str = "a", **changes: Any) -> None:
        self.definition = definition(LEDGER, is_stateful=True, state_type="office.Ledger", **changes)
        self.error = ""
        self.workflow = None
        self.runs: list[bytes] = []
        self.runner = ""
        self._hosts = {}
        super().__init__(OFFICE, names)

    def started(self, name: str) -> None:
        self._hosts[name] = self[name].connect(self.definition)

    def deliver(self) -> None:
        super().deliver()
        while turns := [(host, turn) for host in self._hosts.values() for turn in host.take()]:
            for host, turn in turns:
                self.runs.append(turn.payload)
                self.runner = host.node.name
                if self.error:
                    host.answer([], [(turn.number, self.error, ErrorCode.HANDLER_ERROR)])
                    continue
                after = opaque.OpaqueState("t", host.updates[-1].opaque.data + turn.payload + b" ")
                host.updates.append(host.updates[-1]._replace(opaque=after))
                host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=after, workflow=self.workflow))], [])
            super().deliver()

    def booked(self) -> list[str]:
        entry = self["a"].replica.read(LEDGER_KEY)
        return [] if entry is None else sorted(opaque.from_plain(opaque.current(entry.store)).data.decode().split())

    def receipts(self) -> int:
        return sum(len(line.split()[3:]) for line in self["a"].history(LEDGER_KEY).receipts.splitlines())

    def forget_operation_ids(self) -> None:
        """Lets so much time pass that only receipts can tell a duplicate."""
        for node in self.nodes.values():
            node.advance(3_600_000)
        self.run(1_000)


class Shop(Mesh):
    """Each of its nodes has a connection to the office.

    Attributes:
        entry: the office's node to which the connections lead.
        on_line: the calls that the office has received and not answered: (sender, its id, receiver, its id).
    """

    def __init__(self, office: Office, names: str = "a", *, name: str = "north", token: str = "", **options: Any):
        self.office = office
        self.entry = "a"
        self.on_line: list[tuple[str, int, str, int]] = []
        self._sales = count()
        token_entry = TokenEntry(name=token or name, role="caller", hash=hash_of("token"), expires_s=1)
        access = Access(OFFICE, tokens=lambda: {token_entry.hash: token_entry}, is_open=False, wall_s=lambda: 0.0)
        self._as_caller = contextvars.copy_context().run
        self._as_caller(access.enter, "crdtmesh.v1.Actors/InvokeStream", is_local=False, authorization="Bearer token")
        super().__init__(name, names, remote_systems=(OFFICE,), **options)

    def started(self, name: str) -> None:
        self.runtime(name).remote_changed(OFFICE, "")

    def announce(self) -> None:
        for name in self.nodes:
            peers = {other: self.is_linked(name, other) for other in self.nodes if other != name}
            self.runtime(name).remote_systems.set_gateways({OFFICE: peers})
        super().announce()

    def crash(self, name: str) -> None:
        self.on_line = [call for call in self.on_line if call[0] != name]
        super().crash(name)

    def sell(self, amount: int = 1, *, at: str = "a", operation_id: str = "") -> list[str]:
        """Stores durable calls of the ledger, and returns their arguments."""
        sales = [f"{self.name}-{next(self._sales)}" for _ in range(amount)]
        node = self[at]
        for sale in sales:
            extra = CallExtra(
                {OPERATION_METADATA: operation_id} if operation_id else {}, None, scheduled_ms=node.wall_ms
            )
            node.reply(node.call(LEDGER, "add", sale.encode(), extra=extra))
        return sales

    def take(self) -> list[tuple[str, Call]]:
        """Returns the calls that the nodes send now."""
        batches = {
            name: node.runtime.remote_calls.take(OFFICE, now_ns=node.now_ns) for name, node in self.nodes.items()
        }
        return [(name, Call(*call)) for name, batch in batches.items() for call in batch.calls]

    def send(self, calls: list[tuple[str, Call]] | None = None) -> int:
        """Carries these calls, or else all new ones, to the office. Returns their number."""
        calls = self.take() if calls is None else calls
        receiver = self.office[self.entry]
        for name, call in calls:
            extra = CallExtra(Origin(self.name, bytes).metadata(call.extra), None)
            extra = self._as_caller(with_site, extra)
            number = receiver.call(call.actor, call.action, call.payload, timeout_ms=call.timeout_ms, extra=extra)
            self.on_line.append((name, call.id, self.entry, number))
        self.office.deliver()
        return len(calls)

    def receive(self) -> None:
        """Carries the office's replies back. The shop's nodes do not exchange messages yet."""
        on_line, self.on_line = self.on_line, []
        for name, call_id, receiver, number in on_line:
            outcome = self.office[receiver].outcome(number, CALLER)
            calls = self.runtime(name).remote_calls
            if isinstance(outcome, Reply):
                calls.answered(OFFICE, [(call_id, outcome.type_url, outcome.payload)], [])
            elif isinstance(outcome, CallFailure):
                calls.answered(OFFICE, [], [for_caller(outcome)._replace(id=call_id)])
            else:
                self.on_line.append((name, call_id, receiver, number))
        for node in self.nodes.values():
            node.flush()

    def break_line(self) -> None:
        """Loses the replies of all calls in flight. The connections return at once."""
        self.on_line.clear()
        for name in self.nodes:
            self.runtime(name).remote_calls.stream_lost(OFFICE, "cut")
        self.deliver()

    def work(self, seconds: int) -> None:
        """Lets time pass in both meshes, while the line works."""
        for _ in range(seconds * 1_000 // STEP_MS):
            self.office.step()
            self.step()
            self.receive()
            while self.send():
                self.receive()
                self.deliver()

    def pending(self, name: str = "a") -> int:
        return len(list(self[name].runtime.reports.pending_work()))

    def dead_letters(self) -> int:
        return sum(each.dead for each in self["a"].runtime.calls.counts())

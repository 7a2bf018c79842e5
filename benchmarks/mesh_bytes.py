"""Network bytes of 15 replicas with small updates, against full states, plain deltas, and deltas with BP and RR.

These are the micro-benchmarks of the ICDE 2019 paper on synchronising state-based CRDTs. In each of 100 rounds, each
replica adds a unique element to a set, increments a counter, or changes its share of 10, 30, 60 or 100 % of a map's
1,000 keys. Further rounds follow until all converge. The baselines send to their neighbours once per round, in a tree
or in a mesh with four neighbours. The production core is measured in two modes. By default, all nodes are linked and
each update is pushed to every peer immediately. In `linked`, it has only the baselines' links and, like them, forwards
updates once per second (`push_interval_ns`). Its digests, vectors and audits are counted too, from when its links come
up three seconds before the first update.

All sides use the same codec and framing. Compressing a push against an earlier push is part of our protocol, so the
baselines send whole messages. The last baseline is also counted with that compression. Figures are bytes per update
(less is better). The benchmark is deterministic, so one run is enough.

Source: Enes, Almeida, Baquero, Leitao, ICDE 2019, section on micro-benchmarks.
"""

from __future__ import annotations

import multiprocessing
import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ProcessPoolExecutor
from dataclasses import dataclass
from typing import Any, Final

from benchmarks.bases.delta_replicas import BpRr, FullState, Message, PlainDelta, Update
from benchmarks.harness import Options, progress
from benchmarks.load import verify
from benchmarks.measures import Line, Sample, compare
from benchmarks.processes import Children
from crdtmesh.crdts import registry
from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication import messages as wire
from crdtmesh.replication.options import SECOND_NS, SHARDS_DEFAULT, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist, SendTo
from crdtmesh.replication.push.compression import Compressor
from crdtmesh.replication.push.fragments import PART, WHOLE, split
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.events import AnyType, EntryName, Event, KeyDelta
from crdtmesh.replication.state.own_dots import OwnDots

NODES: Final = 15
ROUNDS: Final = 100
MAP_KEYS: Final = 1_000

# Rounds at the beginning and the end in which messages grow and shrink.
_SPREADING: Final = 10
IDLE_S: Final = 3
SYSTEM: Final = "shop"
KEY: Final = "stock"
WALL_MS: Final = 1_750_000_000_000

_Run = tuple[int, Any]
"""Bytes until all agreed, and what they agreed on."""

Share = Callable[[int, int], list[Operation]]
"""The operations of one update, by node and round."""


@dataclass(frozen=True, slots=True)
class Workload:
    """The updates of one benchmark case.

    Attributes:
        type_name: the type of the only entry.
        share: each node's operations in each round.
        alike: the number of rounds whose messages have the same size in the steady state. A baseline encodes only one
            of them, because encoding all rounds of the maps would take half an hour.
    """

    type_name: str
    share: Share
    alike: int = 1


def _map_share(percent: int) -> Share:
    """Divides this percentage of the keys among the nodes. Each node changes its keys in every round."""
    keys = [f"key-{number:03}" for number in range(MAP_KEYS * percent // 100)]
    return lambda node, _: [Operation("increment", (key, 1)) for key in keys[node::NODES]]


WORKLOADS: Final[Mapping[str, Workload]] = {
    "gset": Workload("GSet", lambda node, turn: [Operation("add", (f"element-{node:02}-{turn:03}",))]),
    "gcounter": Workload("GCounter", lambda node, turn: [Operation("increment", (1,))]),
    **{f"gmap{percent}": Workload("PNCounterMap", _map_share(percent), alike=10) for percent in (10, 30, 60, 100)},
}
_AROUND: Final = [((node - 1) // 2, 2 * node + 1, 2 * node + 2) for node in range(NODES)]
TREE: Final = [[other for other in _AROUND[node] if 0 <= other < NODES and other != node] for node in range(NODES)]
MESH: Final = [[(node + step) % NODES for step in (-2, -1, 1, 2)] for node in range(NODES)]
ALL: Final = [[other for other in range(NODES) if other != node] for node in range(NODES)]
TOPOLOGIES: Final = {"tree": TREE, "mesh": MESH}
CASES: Final = tuple(
    f"{workload}_{topology}_{suffix}"
    for workload in WORKLOADS
    for topology in TOPOLOGIES
    for suffix in ("bytes", "linked_bytes")
)


_BASES: Final[Mapping[str, type[FullState]]] = {
    "full states": FullState,
    "plain deltas": PlainDelta,
    "delta + BP + RR": BpRr,
}


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs all cases, each side in its own process. The fully linked production run serves both topologies."""
    runs: list[tuple[dict[str, Future[_Run]], dict[str, Future[tuple[int, int, Any]]]]] = []
    with ProcessPoolExecutor(mp_context=multiprocessing.get_context("spawn")) as executor:
        for name in WORKLOADS:
            pushed: Future[_Run] | None = None
            for topology in TOPOLOGIES:
                ours: dict[str, Future[_Run]] = {}
                if options.wants(case := f"{name}_{topology}_bytes"):
                    pushed = pushed or executor.submit(_production, name)
                    ours[case] = pushed
                if options.wants(case := f"{name}_{topology}_linked_bytes"):
                    ours[case] = executor.submit(_production, name, topology)
                if ours:
                    bases = {label: executor.submit(_baseline, side, name, topology) for label, side in _BASES.items()}
                    runs.append((ours, bases))
        for ours, bases in runs:
            yield from _compared(ours, bases)


def _compared(ours: Mapping[str, Future[_Run]], bases: Mapping[str, Future[tuple[int, int, Any]]]) -> Iterator[Line]:
    """Compares each production run with each baseline for one topology."""
    for label, base in bases.items():
        whole, abridged, base_value = base.result()
        sizes = {label: whole}
        if _BASES[label] is BpRr:
            sizes[f"{label}, abridged"] = abridged
        for case, run in ours.items():
            size, value = run.result()
            verify(value, base_value)
            for name, theirs in sizes.items():
                progress(f"mesh_bytes {case}: {size:,} bytes, {theirs:,} by {name}")
                yield compare(
                    bench="mesh_bytes",
                    case=case,
                    concurrency=NODES,
                    base=(name, [Sample(rate=theirs / NODES / ROUNDS)]),
                    subject=("Replica", [Sample(rate=size / NODES / ROUNDS)]),
                )


# --- the production core


def _production(name: str, topology: str = "") -> _Run:
    """Runs the production core until it converges, and returns the bytes sent and the final value.

    Args:
        name: the workload, which makes one update per node and second.
        topology: the links that forward updates. If empty, all nodes are linked and push immediately.
    """
    workload = WORKLOADS[name]
    links = TOPOLOGIES[topology] if topology else ALL
    options = ReplicationOptions(push_interval_ns=SECOND_NS, push_tree=False) if topology else ReplicationOptions()
    names = [f"node-{number:02}" for number in range(NODES)]
    replicas = [
        Replica(
            options,
            node=name,
            replica_id=random.Random(number).randbytes(16),
            rng=random.Random(number),
            now_ns=0,
            wall_ms=WALL_MS,
        )
        for number, name in enumerate(names)
    ]
    for number, replica in enumerate(replicas):
        for peer in links[number]:
            replica.peer_up(names[peer], now_ns=0)
    key = EntryKey(SYSTEM, KEY, workload.type_name)
    sent: Counter[str] = Counter()
    turn, now_ns = -IDLE_S, 0
    while turn < ROUNDS or len({replica.digest(SYSTEM) for replica in replicas}) > 1:
        for number, replica in enumerate(replicas):
            if 0 <= turn < ROUNDS:
                replica.update(key, workload.share(number, turn), ticket=None, wall_ms=_wall_ms(turn))
            replica.tick(now_ns=now_ns, wall_ms=_wall_ms(turn))
        sent += _deliver(replicas, names, now_ns, _wall_ms(turn))
        turn += 1
        now_ns += SECOND_NS
    entry = replicas[0].read(key)
    assert entry is not None
    shares = ", ".join(f"{kind} {size / NODES / ROUNDS:.0f}" for kind, size in sent.most_common())
    progress(f"mesh_bytes {workload.type_name}: bytes for each update by message: {shares}")
    return sent.total(), entry.value()


def _wall_ms(turn: int) -> int:
    """Returns the wall clock of a round, which each message carries."""
    return WALL_MS + 1_000 * turn


def _deliver(replicas: Sequence[Replica], names: Sequence[str], now_ns: int, wall_ms: int) -> Counter[str]:
    """Delivers messages until no replica sends any more. Returns the number of bytes by kind of message."""
    by_name = dict(zip(names, replicas, strict=True))
    sent: Counter[str] = Counter()
    is_moving = True
    while is_moving:
        is_moving = False
        for name, replica in by_name.items():
            for output in _taken(replica, now_ns):
                is_moving = True
                sent[_kind_of(output.payload)] += len(output.payload)
                by_name[output.peer].receive(output.payload, name, now_ns=now_ns, wall_ms=wall_ms)
    return sent


def _kind_of(payload: bytes) -> str:
    if payload.startswith(WHOLE):
        return wire.Kind(payload[1]).name
    return "parts" if payload.startswith(PART) else "abridged PUSH"


def _taken(replica: Replica, now_ns: int) -> list[SendTo]:
    sent: list[SendTo] = []
    is_persisting = True
    while is_persisting:
        is_persisting = False
        for output in replica.take_outgoing():
            if isinstance(output, Persist):
                replica.persisted(output.seq, now_ns=now_ns)
                is_persisting = True
            else:
                sent.append(output)
    replica.take_events()
    return sent


# --- the baselines


def _baseline(side: type[FullState], name: str, topology: str) -> tuple[int, int, Any]:
    """Runs a baseline until it is quiet. Returns its bytes without and with compression, and the final value."""
    workload, neighbours = WORKLOADS[name], TOPOLOGIES[topology]
    contents = _Contents(workload)
    nodes = [side() for _ in range(NODES)]
    links = {(source, destination): _Link() for source in range(NODES) for destination in neighbours[source]}
    turn = 0
    is_moving = True
    while turn < ROUNDS or is_moving:
        if turn < ROUNDS:
            for number, node in enumerate(nodes):
                node.receive(frozenset({(number, turn)}), None)
        outgoing = [node.messages(neighbours[number]) for number, node in enumerate(nodes)]
        is_moving = any(outgoing)
        is_steady = _SPREADING <= turn < ROUNDS - _SPREADING
        weight = workload.alike if is_steady else 1
        for source, messages in enumerate(outgoing):
            # A message for several neighbours is encoded once.
            is_counted = not is_steady or turn % weight == 0
            encoded = {each: contents.encoded(each, turn) for each in set(messages.values()) if is_counted}
            for destination, message in messages.items():
                if message in encoded:
                    links[source, destination].send(encoded[message], weight)
                nodes[destination].receive(message, source)
        turn += 1
    verify([nodes[0].known] * NODES, [node.known for node in nodes])
    value = contents.value(nodes[0].known)
    return sum(link.whole for link in links.values()), sum(link.abridged for link in links.values()), value


class _Contents:
    """The deltas of all updates. No workload depends on other nodes' updates, so each node computes its own."""

    def __init__(self, workload: Workload) -> None:
        self._workload = workload
        self._table = ReplicaTable()
        self._type: AnyType = registry.get(workload.type_name)
        self._deltas: dict[Update, Delta[Any]] = {}
        for node in range(NODES):
            own = OwnDots(self._table, HybridClock(random.Random(node).randbytes(16)))
            state = self._joined(())
            for turn in range(ROUNDS):
                made = []
                for operation in workload.share(node, turn):
                    delta = self._type.mutate(state.store, operation, own)
                    assert delta is not None
                    state = self._joined((delta,), state)
                    made.append(delta)
                self._deltas[node, turn] = self._joined(made)
        # A cache of recent joins, because most messages are a superset of one of them.
        self._joins: dict[Message, Delta[Any]] = {}

    def _joined(self, group: Iterable[Delta[Any]], into: Delta[Any] | None = None) -> Delta[Any]:
        store, context = (self._type.bottom(), CausalContext(self._table)) if into is None else into
        for delta in group:
            store, _ = self._type.absorb(store, context, delta)
            context.update(delta.context)
        return Delta(store, context)

    def _join_of(self, message: Message) -> Delta[Any]:
        known = max((each for each in self._joins if each <= message), key=len, default=frozenset[Update]())
        base = self._joins[known] if known else self._joined(())
        rest = sorted((turn, node) for node, turn in message - known)
        copy = Delta(self._type.copy(base.store), base.context.copy())
        joined = self._joins[message] = self._joined((self._deltas[node, turn] for turn, node in rest), copy)
        if len(self._joins) > 2 * NODES:
            del self._joins[next(iter(self._joins))]
        return joined

    def value(self, message: Message) -> Any:
        """Returns the value of a replica that has these updates."""
        return self._type.value(self._join_of(message).store)

    def encoded(self, message: Message, turn: int) -> bytes:
        """Returns the join of these updates, encoded as the production core would push it in this round."""
        delta = self._join_of(message)
        first = delta.context.bounds[0]
        part = KeyDelta(EntryName(KEY, self._workload.type_name), self._type, delta)
        body = wire.encode_push(self._table, _wall_ms(turn) << 16, [(0, [Event(first, first, (part,))])])
        return wire.header(wire.Kind.PUSH, SHARDS_DEFAULT, SYSTEM) + body


class _Link:
    """Counts the payload bytes in one direction between two neighbours, without and with compression."""

    def __init__(self) -> None:
        self.whole = self.abridged = 0
        self._compressor = Compressor()
        self._compressor.begin("neighbour")

    def send(self, message: bytes, weight: int) -> None:
        """Counts one message `weight` times."""
        whole = split(message, 0)
        push = self._compressor.compress(message)
        self.whole += weight * sum(map(len, whole))
        self.abridged += weight * sum(map(len, whole if push is None else self._compressor.payloads("neighbour", push)))

"""Simulated node: the production engine, runtime, replica, links and membership core, wired as in `node.Node`.

Everything runs on the loop of the node's process. The network, disk, clocks and entropy below it are simulated.
`CallServer` replaces the gRPC server, and `SimulatedGossip` replaces the gossip agent.
"""

import contextlib
import random
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final, Protocol

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost, LevelUnreached
from crdtmesh.links.errors import CloseReason
from crdtmesh.links.frames import Channel
from crdtmesh.links.manager import LinkManager
from crdtmesh.links.options import LinkIdentity, LinkOptions, PeerAddress
from crdtmesh.node.actors.announcer import Announcer
from crdtmesh.node.departure import leave
from crdtmesh.node.members.admitted_links import AdmittedLinks
from crdtmesh.node.mesh_tag import MeshTag, cluster_hash
from crdtmesh.node.rights.own_rights import RUNS_MAX
from crdtmesh.node.store_outages import Fitness, Health
from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.node.voting.candidates import Candidate
from crdtmesh.node.voting.choice import rank_of
from crdtmesh.node.voting.chooser import Chooser
from crdtmesh.node.voting.invitation import Invitation
from crdtmesh.node.voting.removals import Removals
from crdtmesh.node.voting.voters import Voters
from crdtmesh.persistence.base import Record
from crdtmesh.persistence.errors import StorageError
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.push.fragments import WHOLE
from crdtmesh.replication.update import UpdateResult
from crdtmesh.runtime.abilities import Ability
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.messages import CallFailure, HostId, TurnEffects
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.registry.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.scheduler import Scheduler
from crdtmesh.testing.cluster.world.shapes import PathShape
from crdtmesh.testing.cluster.world.storage import SimulatedDisk, SimulatedStore
from crdtmesh.testing.cluster.world.tcp import TcpFabric
from crdtmesh.wire import values
from simulations.clients.calls import CallServer
from simulations.clients.history import Applied, Call, FinalState, History
from simulations.clients.workload import SYSTEM, Done
from simulations.world.hostile import Hostile
from simulations.world.membership import Neighbourhood, SimulatedGossip
from simulations.world.recorder import RecordedReplica, applied_of, label
from simulations.world.trace import Field

CLUSTER: Final = "simulated"
LINK_PORT: Final = 7947
GRPC_PORT: Final = 9980

_ACCEPT: Final = WHOLE + bytes([Kind.ACCEPT])

# Far below the production value, so that short runs replace unreachable voters too.
REPLACE_AFTER_S: Final = 6.0


class World(Neighbourhood, Protocol):
    """What the nodes of one run share."""

    scheduler: Scheduler
    links: TcpFabric
    history: History
    replication_options: ReplicationOptions
    payload_loss: PathShape | None
    runtime_options: RuntimeOptions
    link_options: LinkOptions
    hostile: Hostile | None
    inviters: dict[str, str]
    non_voters: frozenset[str]
    voters_max: int
    preferred: frozenset[str]
    fast_failover: frozenset[str]
    older: set[str]
    fold_lag: int
    replica_ids: dict[str, list[bytes]]

    def most_ms(self, voters: Collection[str]) -> int:
        """Returns the highest time that more than half of the wall clocks, or those of all voters, have reached."""
        ...

    def wrote(self, name: str) -> None:
        """Called when a node submits a commit group to its disk."""
        ...

    def sent_early(self, name: str) -> None:
        """Called when a node submits a commit group after it has asked a voter to accept a write."""
        ...

    def disk_failed(self, name: str) -> None:
        """Called when a node has become read-only after a disk failure, and must be restarted."""
        ...

    def disk_refused(self, name: str) -> None:
        """Called when a node must exit, because its disk cannot be merged."""
        ...

    def failed(self, what: str) -> None:
        """Fails the run because production code violated one of its own invariants."""
        ...


class RecordedEngine(Engine):
    """An engine that labels each turn's operations with their call, for the recording replica."""

    turns: dict[int, Call]

    def host_answered(self, host: HostId, answers: Iterable[tuple[Any, ...]], failures: Iterable[CallFailure]) -> None:
        """Takes a host's answers."""
        super().host_answered(host, self._labelled(answers), failures)

    async def take_large(self, host: HostId, answer: tuple[Any, ...]) -> None:
        """Takes an answer whose update is computed in a thread first."""
        await super().take_large(host, next(self._labelled((answer,))))

    def _labelled(self, answers: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Any, ...]]:
        # The operations carry their call, because the runtime may apply an answer later than it receives it.
        for number, type_url, payload, did in answers:
            call, labelled = self.turns.pop(number, None), did
            if call is not None and isinstance(did, TurnEffects) and isinstance(did.operations, Sequence):
                labelled = did._replace(operations=label(call, did.operations))
            elif call is not None and isinstance(did, Sequence) and not isinstance(did, TurnEffects):
                labelled = label(call, did)
            yield number, type_url, payload, labelled


class SimulatedNode:
    """One process of a node, from its start to its crash.

    Raises:
        StorageError: the node cannot start from this disk.

    Attributes:
        name: the node's name, which survives restarts.
        votes: whether it is meant to be a voter.
        earlier_runs: the replica ids of the earlier runs on its disk, in hex and oldest first.
        loop: the event loop of the node's process.
        replica: the replication core.
        engine: drives replica and runtime.
        gossip: the membership.
        links: the connections to peers.
        voters: maintains the node's place on the voter lists.
        chooser: promotes and demotes voters under `voters_max`.
        store: the process's handle on its disk.
        fitness: how the node treats its callers; it changes only after `watch_store`.
    """

    def __init__(
        self, name: str, *, world: World, disk: SimulatedDisk, clock: MachineClock, rng: random.Random
    ) -> None:
        self.name = name
        self.votes = name not in world.non_voters
        self.start_id = rng.randbytes(16)
        self.engine: RecordedEngine
        self.links: LinkManager
        self._world = world
        self._clock = clock
        self._rng = rng
        self._ready: list[Callable[[], None]] = []
        self._is_ready = False
        self._accept_pass = -1  # the engine's pass in which the latest ACCEPT was sent
        self.fitness = Fitness()
        self.loop = VirtualLoop(  # type: ignore[abstract]  # it has what production uses
            name, scheduler=world.scheduler, clock=clock, rng=rng, failed=world.failed, wires=world.links
        )
        self.store = SimulatedStore(node=name, cluster=CLUSTER, completion=self._stored, disk=disk)
        meta = self.store.open()
        self.replica = RecordedReplica(
            world.replication_options,
            node=name,
            replica_id=self._new_replica_id(is_fresh=meta.is_fresh),
            rng=random.Random(rng.getrandbits(64)),
            now_ns=clock.monotonic_ns(),
            wall_ms=clock.wall_ms(),
        )
        self.replica.recorder = self
        try:
            self.replica.load(self.store.load())
        except StorageError:
            self.store.crash()
            raise
        self.earlier_runs = [run.hex() for run in disk.runs]
        if world.fold_lag:
            self.replica.succession.begin(disk.runs, lag=world.fold_lag)
        disk.runs = (*disk.runs, self.replica.replica_id)[-RUNS_MAX:]
        tag = MeshTag(cluster=cluster_hash(CLUSTER), start_id=self.start_id, link_port=LINK_PORT, grpc_port=GRPC_PORT)
        self._is_older = name in world.older
        if self._is_older:
            newer = {Ability.RELEASE_0_4, Ability.RELEASE_0_5, Ability.RELEASE_0_6, Ability.RELEASE_0_7}
            tag = replace(tag, abilities=tag.abilities - newer)
        self.gossip = SimulatedGossip(
            name, world=world, loop=self.loop, clock=clock, rng=rng, tag=tag, changed=self._members_changed
        )

    def _new_replica_id(self, *, is_fresh: bool) -> bytes:
        """Returns a new replica id at every start, whether or not the disk has old data."""
        del is_fresh
        self._world.history.identities += 1
        return self._rng.randbytes(16)

    # --- lifecycle

    def start(self) -> None:
        """Starts the node."""
        self.loop.call_soon(self._start)

    def when_ready(self, action: Callable[[], None]) -> None:
        """Runs an action once the engine has started."""
        if self._is_ready:
            action()
        else:
            self._ready.append(action)

    def crash(self) -> None:
        """Kills the process."""
        self.loop.kill()
        if self._is_ready:
            self.gossip.crash()
            self.calls.lost()
        self._world.links.killed(self.loop)
        self.store.crash()

    @property
    def is_ready(self) -> bool:
        """Whether the engine has started."""
        return self._is_ready

    @property
    def awaited_voter(self) -> str:
        """The sole voter that `status` tells an operator to start, if any."""
        return self._bootstrapper.awaited_voter if self._is_ready else ""

    @property
    def conflicting_peers(self) -> list[str]:
        """The peers that `status` names because their disks conflict with this node's."""
        return self._admitted.conflicting if self._is_ready else []

    @property
    def nodes_to_empty(self) -> list[str]:
        """The nodes that `status` names as the side of an old disk."""
        return self._admitted.nodes_to_empty() if self._is_ready else []

    def watch_sleep(self, *, is_guest: bool) -> None:
        """Makes the node notice when it has slept. In a virtual machine, the uptime leaves out a suspend."""
        self.engine.watch_sleep(self._clock.monotonic_ns if is_guest else self._clock.uptime_ns)

    def watch_store(self) -> None:
        """Makes the node step aside while its store does not work."""
        health = Health(self.name, self.engine, self.store, self.gossip, partial(setattr, self, "fitness"))
        self._health = self.loop.create_task(health.run())

    def wall_ms(self) -> int:
        """The wall clock of its machine."""
        return self._clock.wall_ms()

    def leave(self) -> None:
        """Starts a graceful, permanent departure."""
        self.loop.call_soon(self._leave)

    def remove(self, name: str) -> None:
        """Removes another node from the voter lists if a majority agrees, as an operator would."""
        self.loop.create_task(self._remove(name))

    def all_voters(self) -> frozenset[str]:
        """Returns the voters of all systems, which the warning about absent voters considers."""
        return frozenset(self.voters.everyone())

    def remove_voter(self, name: str) -> None:
        """Removes another node from the voter lists by force, without a majority."""
        self.loop.call_soon(self.voters.remove, name)

    async def _remove(self, name: str) -> None:
        with contextlib.suppress(LevelUnreached, CommitLost):
            await self._removals.remove_lost(name)

    def _leave(self) -> None:
        self.loop.create_task(self._depart())

    async def _depart(self) -> None:
        await self.chooser.hand_over()
        await leave(self._removals, self.gossip.present().keys() - {self.name})
        self.gossip.leave()

    def submit(self, call: Call, done: Done) -> None:
        """Takes a client's call."""
        self.when_ready(partial(self._submit, call, done))

    def _submit(self, call: Call, done: Done) -> None:
        self.calls.submit(call, done)

    # --- start, step by step

    def _start(self) -> None:
        world, clock = self._world, self._clock
        runtime = Runtime(
            world.runtime_options,
            placement=Placement(self.name, cluster_hash(CLUSTER).encode()),
            replica=self.replica,
            encode_state=lambda name, value: values.value_from_plain(name, value).SerializeToString(),
            now_ns=clock.monotonic_ns(),
        )
        runs = world.replica_ids.setdefault(self.name, [])
        runs.append(self.replica.replica_id)
        runtime.remember_runs(runs)
        self.engine = RecordedEngine(
            self.replica,
            runtime,
            write=self._write,
            send=self._send,
            clock_ns=clock.monotonic_ns,
            wall_ms=clock.wall_ms,
        )
        self.engine.turns = {}
        self._announcer = Announcer(
            self.name, self.start_id, self.engine, wall_ms=clock.wall_ms, refused=self._not_announced
        )
        rank = rank_of(votes=self.votes, is_preferred=self.name in world.preferred)
        own = Candidate(rank, world.voters_max, world.replication_options.expected_nodes)
        self.voters = Voters(
            self.name,
            self.replica,
            wall_ms=clock.wall_ms,
            votes=self.votes,
            wants_limit=lambda: own.voters_max > 0 and not runtime.gate_0_4.older,
        )
        invitation = Invitation()
        invitation.by = world.inviters.get(self.name, "")
        self._bootstrapper = Bootstrapper(
            self.engine,
            self.name,
            relink=self._relink,
            reopen=lambda peer: self.links.reopen(peer),  # noqa: PLW0108 - the manager is created below
            invitation=invitation,
            store=self.store,
            needs_peers=not self.votes,
        )
        self._removals = Removals(self.engine, self.voters, wall_ms=clock.wall_ms)
        self.chooser = Chooser(self._removals, own, replace_after_s=REPLACE_AFTER_S)
        hooks = self.engine.hooks
        hooks.changed = self._entry_changed
        hooks.caught_up = partial(self._bootstrapper.register, self.voters.caught_up)
        hooks.reconciled = partial(hooks.caught_up, MESH_SYSTEM)
        hooks.offers_changed = self._announcer.announce
        hooks.read_only = lambda reason: world.disk_failed(self.name)
        hooks.identity_needed = self._renew_replica_id
        hooks.failed = lambda: world.failed(f"{self.name}: the engine has stopped")
        self.calls = CallServer(
            self.engine, loop=self.loop, scheduler=world.scheduler, trace=world.trace, node=self.name
        )
        self.links = LinkManager(
            world.link_options,
            LinkIdentity(cluster=CLUSTER, node=self.name, start_id=self.start_id),
            rng=random.Random(self._rng.getrandbits(64)),
            on_up=self._link_up,
            on_down=self._link_down,
            on_message=self._message,
            on_silence=lambda peer, silence: self.engine.woken().peer_silent(peer, silence),
            is_probing=(lambda: self.name in self.replica.lease.voters) if self.name in world.fast_failover else None,
            clock_ns=clock.monotonic_ns,
        )
        self.links.greeter = self._admitted = AdmittedLinks(
            self.replica.succession,
            self._bootstrapper,
            self.store,
            send=self._send,
            reopen=self.links.reopen,
            admit=self.engine.peer_up,
            refuse=lambda _: world.disk_refused(self.name),
        )
        self.loop.create_task(self._listen())

    async def _listen(self) -> None:
        await self.links.start(self.name, LINK_PORT)
        self.gossip.start()
        self._members_changed()
        self._bootstrapper.begin(self._peers)
        self.chooser.start()
        if self._is_older:
            self.chooser.close()
        self.engine.wake()
        self._is_ready = True
        ready, self._ready = self._ready, []
        for action in ready:
            action()

    # --- recording

    def updated(self, call: Call, operations: Sequence[Operation], result: UpdateResult, visible: Applied) -> None:
        """Records an applied update in its call: the operations, the event and what it could see."""
        if self.loop.is_gone:
            return
        self._ran(call)
        if result.event is not None or not call.operation_id:
            # A deduplicated retry keeps the record of the attempt that took effect.
            call.operations = tuple(operations)
            call.event = result.event
            call.visible = visible
        if result.event is not None:
            call.events.append(result.event)
            call.times_applied += 1
        self._world.trace.remark("applied", self.name, call.number)

    def found_nothing(self, call: Call, visible: Applied) -> None:
        """Records what a call saw if it produced no event."""
        self._ran(call)
        call.visible = visible

    def _ran(self, call: Call) -> None:
        history = self._world.history
        history.updates += 1
        call.order = history.updates
        call.ran_on = self.name

    def was_read(self, call: Call, visible: Applied) -> None:
        """Records which events a read could see, and when."""
        call.visible = visible
        call.wall_ms = self._clock.wall_ms()
        call.most_ms = self._world.most_ms(self.replica.voters(call.key.system))

    def turned(self, turn: int, number: int) -> None:
        """Records which call a turn belongs to."""
        self.engine.turns[turn] = self._world.history.calls[number]

    def _write(self, seq: int, records: Sequence[Record]) -> None:
        self._world.trace.note("persist", self.name, seq, *_as_fields(records))
        self.store.write(seq, records)
        self._world.wrote(self.name)
        if self._accept_pass == self.engine.counters.turns:
            self._world.sent_early(self.name)

    def _stored(self, seq: int, error: str | None) -> None:
        self._world.trace.note("stored", self.name, seq, error or "")
        self.engine.commits.finished(seq, error)

    def _send(self, peer: str, channel: Channel, payload: bytes) -> bool:
        is_sent = self.links.send(peer, channel, payload)
        if is_sent:
            self._world.trace.remark("payload_sent", self.name, peer, int(channel), payload)
            if channel is Channel.REPAIR and payload.startswith(_ACCEPT):
                self._accept_pass = self.engine.counters.turns
        return is_sent

    def _link_up(self, peer: str, start_id: bytes) -> None:
        self._world.trace.note("link_up", self.name, peer, start_id)
        self._admitted.link_up(peer)

    def _link_down(self, peer: str, reason: CloseReason) -> None:
        self._world.trace.note("link_down", self.name, peer, reason)
        self._world.reported(self.name, f"link_down.{reason}", peer)
        self._bootstrapper.parted(peer)
        if self._admitted.link_down(peer):
            self.engine.peer_down(peer)
        if reason is CloseReason.UNEXPECTED_PEER:
            self.gossip.announce_anew()

    def _message(self, peer: str, channel: Channel, payload: bytes) -> None:
        """Receives a link message. In lossy runs, replication messages are lost, duplicated and reordered."""
        if not self._admitted.passes(peer, channel, payload):
            return
        shape = self._world.payload_loss
        if shape is None or channel not in (Channel.REPLICATION, Channel.REPAIR):
            self._take(peer, channel, payload)
            return
        delays_ns = self._world.network.fates_ns(shape)
        self._world.network.record_delay((peer, self.name), min(delays_ns, default=None))
        for delay_ns in delays_ns:
            action = partial(self.loop.call_soon, self._take_late, peer, channel, payload)
            self._world.scheduler.after(delay_ns, action)

    def _take_late(self, peer: str, channel: Channel, payload: bytes) -> None:
        # If the link has closed meanwhile, the message is lost with it.
        if self.links.is_linked(peer):
            self._take(peer, channel, payload)

    def _take(self, peer: str, channel: Channel, payload: bytes) -> None:
        self._receive(peer, channel, payload)
        if self._world.hostile is not None:
            self._world.hostile.passed(self.name, peer, channel, payload, self._receive)

    def _receive(self, peer: str, channel: Channel, payload: bytes) -> None:
        self._world.trace.note("payload", peer, self.name, int(channel), payload)
        self.engine.peer_message(peer, channel, payload)

    def known_to_offer(self) -> set[str]:
        """Returns the other live nodes whose actor offers this node knows."""
        return set(self._announcer.announcements.offers())

    def final_state(self) -> FinalState:
        """Returns the node's state of the system that clients write to."""
        return FinalState(
            node=self.name,
            digest=self.replica.digest(SYSTEM),
            values={view.key: view.value() for view in self.replica.entries(SYSTEM)},
            applied=applied_of(self.replica, SYSTEM),
            queued_bytes=sum(sum(link.queued_bytes) for link in self.links.links()),
        )

    def _peers(self) -> set[str]:
        return self.gossip.present().keys() - {self.name}

    def _relink(self) -> None:
        self.links.set_peers({})
        self._members_changed()

    def _members_changed(self) -> None:
        present = self.gossip.present()
        self.links.set_peers({name: PeerAddress(name, tag.link_port, tag.start_id) for name, tag in present.items()})
        starts = {name: tag.start_id.hex() for name, tag in present.items()}
        abilities = {name: tag.abilities for name, tag in present.items()}
        self._announcer.members_changed(starts, abilities, self.gossip.read_only())

    def _entry_changed(self, key: EntryKey) -> None:
        self.voters.entry_changed(key)
        self._announcer.entry_changed(key)
        self.chooser.entry_changed(key)
        self._bootstrapper.entry_changed(key)

    def _not_announced(self, reason: str) -> None:
        self._world.reported(self.name, "directory.not_announced", reason)

    def _renew_replica_id(self) -> None:
        self._world.reported(self.name, "identity_needed", "")
        self._world.history.identities += 1
        self.replica.renew_replica_id(self._rng.randbytes(16))
        self.engine.wake()

    def counted(self) -> dict[str, int]:
        """Returns the engine's counters that an operator should see."""
        if not self._is_ready:
            return {}
        counters = self.engine.counters
        return {
            **{f"alarm.{kind}": count for kind, count in counters.alarms.items()},
            **{f"rejected.{reason}": count for reason, count in counters.rejected.items()},
        }


def _as_fields(records: Sequence[Record]) -> Iterator[Field]:
    """Returns a commit group's records as trace fields. Bytes stay raw, because formatting took 10% of a run."""
    yield len(records)
    for record in records:
        yield type(record).__name__
        for field in record:
            yield "deleted" if field is None else field

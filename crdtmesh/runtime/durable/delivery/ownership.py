"""Ownership of queues: which node runs the durable calls and messages of an actor.

An actor's tasks form one *queue*. A template's instances share `BUCKETS` queues. Each queue has a linearizable
register that names its owner. The rendezvous hash only *proposes* an owner, so running work stays where it is when
members change. The register changes in three ways:

    acquire    the proposed node, or the node that the register names, writes its name by compare-and-set. It then
               catches up with a majority and with the previous owner, so that it repeats no completed task.
    transfer   the owner writes the name of the proposed node, once it has nothing in flight.
    takeover   the proposed node replaces an owner that has failed (`Liveness.may_replace`).

An actor whose opaque state is written under ballots needs no register: its activation's ballot fences other nodes, and
the state remembers which tasks it has applied (`turns.deduplication.task_pins`).

An instance of a per-node actor needs none either: it has a queue of its own, which only its node ever runs.

The calls for a remote system form one queue, which the nodes with a connection to that system can own.

Without a majority nobody can write a register. A node then runs the tasks that were submitted at it, or all tasks if it
is one of exactly two voters. It lists the affected queues in its replicated *stand-in* set. When a queue's owner
returns, the owner waits until the queue has left that set. `liveness` covers a node that has no majority, but
a link to a node that has one.
"""

import enum
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple
from zlib import crc32

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.lease.lease import LeaseState
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE, StateKind
from crdtmesh.runtime.durable.tasks.task import TaskList
from crdtmesh.runtime.effects.workflow_runner import WorkflowRunner
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.liveness.liveness import Liveness
from crdtmesh.runtime.messages import STATE_CHANGED, CallFailure
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.state.linearizable_registers import current

BUCKETS: Final = 64

WRITE_TIMEOUT_MS: Final = 5_000

WRITE_PAUSE_NS: Final = 1_000_000_000
"""How long a node waits after it has written a task queue's owner, before it retries or passes the queue on.

The pause lets the nodes' member lists converge, so that the queue does not bounce between nodes.
"""

PREVIOUS_WAIT_NS: Final = 10_000_000_000
"""How long a queue's new owner waits for a previous owner that is alive but not linked to it.

The new owner must learn which tasks the previous owner completed. After this time, either the previous owner has been
declared dead, or its writes have arrived through other nodes.
"""

ANNOUNCEMENT_WAIT_NS: Final = 3_000_000_000
"""How long after gaining a majority a node waits to learn which actors its peers host.

A single-writer actor runs at the rendezvous hash's winner among its hosts. A node that does not know all of these hosts
yet may consider itself the winner, and would run the handlers that the real winner runs too.
"""

TRANSFER_WAIT_NS: Final = 2_000_000_000
TRANSFER_CYCLE_NS: Final = 12_000_000_000
"""An owner can hand a queue to another node only while none of its tasks is in flight.

To let a busy queue drain, the owner starts no task for `TRANSFER_WAIT_NS` in every `TRANSFER_CYCLE_NS`. It does not
wait longer, because one slow handler would then hold up all instances that share the queue.
"""

_QUEUE_PREFIX: Final = mesh_kinds.QUEUE_OWNER.prefix
_STAND_IN_PREFIX: Final = mesh_kinds.STAND_IN.prefix
_STAND_IN_TYPE: Final = mesh_kinds.STAND_IN.type_name


class Permit(enum.Enum):
    """Which tasks of a queue this node may start now."""

    NONE = enum.auto()
    OWN = enum.auto()
    """Only the tasks that were submitted at this node."""
    ALL = enum.auto()


class Queue(NamedTuple):
    """A set of durable calls and messages that one node at a time runs.

    It has the tasks of one actor, or the tasks of a share of a template's instances.

    Attributes:
        name: identifies the queue, on every node.
        actor: the actor for which the queue was looked up. The address of an instance includes its template.
        hashed: the address whose rendezvous hash proposes the owner.
        needs_majority: the target's state is written under ballots. The node that has activated the target then runs
            the queue, so no owner is recorded.
        is_per_node: the target is the instance of a per-node actor.
    """

    name: str
    actor: ActorAddress
    hashed: ActorAddress
    needs_majority: bool
    is_per_node: bool = False


class _QueueOwner(NamedTuple):
    """The value of the register that names a queue's owner.

    `epoch` increases with each write, so that compare-and-set never mistakes a newer value for an older one.
    """

    owner: str
    previous: str
    epoch: int


class _Holding:
    """A queue of durable calls and messages whose ownership this process has acquired.

    Attributes:
        record: the value that this node wrote to the register that names the queue's owner.
        catch_up: the round of fetching peers' writes that must end before the first task starts; 0 once it has ended.
        catch_up_ns: when that round began.
        unwanted_ns: since when rendezvous hashing has preferred another node; None while it prefers this node.
        since_ms: until when another process may have run the queue's tasks, in Unix milliseconds; 0 if none has.
    """

    __slots__ = ("catch_up", "catch_up_ns", "record", "since_ms", "unwanted_ns")

    def __init__(self, record: _QueueOwner, catch_up: int, now_ns: int, since_ms: int) -> None:
        self.record = record
        self.since_ms = since_ms
        self.catch_up = catch_up
        self.catch_up_ns = now_ns
        self.unwanted_ns: int | None = None


class Ownership:
    """Decides which queues of durable calls and messages this node runs, and changes their owners when needed.

    Args:
        wake: called with the name of a queue for which the result of `permit` may have changed.
    """

    def __init__(
        self,
        kernel: Kernel,
        instances: Instances,
        workflows: WorkflowRunner,
        routes: PeerCalls,
        liveness: Liveness,
        *,
        wake: Callable[[str], None],
    ) -> None:
        self._kernel = kernel
        self._node = kernel.placement.node
        self._instances = instances
        self._hosts = instances.hosts
        self._offers = instances.remote_offers
        self._remote = kernel.remote_systems
        self._workflows = workflows
        self._routes = routes
        self._wake = wake
        self._liveness = liveness
        self._held: dict[str, _Holding] = {}
        self._acquiring: dict[str, None] = {}
        self._writing: set[str] = set()
        # By queue: when this node's last write of its owner ended, and whether it failed.
        self._written: dict[str, tuple[int, bool]] = {}
        self._stand_ins: dict[str, set[str]] = {}
        for key in kernel.replica.keys(MESH_SYSTEM, _STAND_IN_PREFIX, _STAND_IN_TYPE):
            self._read_stand_in(key)

    def queue_of(self, task_list: TaskList) -> Queue:
        """Returns the queue, that is, the unit of ownership, that contains an actor's tasks."""
        system, name, _ = actor = task_list.actor
        if system in self._remote.names:
            return _recorded_queue(ActorAddress(system, ""))
        is_pool = self._instances.is_pool(actor)
        actor = ActorAddress(system, name) if is_pool else self._instances.resolve(actor)
        if self._kernel.per_node.is_instance(actor):
            return Queue("\x1e".join(actor), actor, actor, needs_majority=False, is_per_node=True)
        if self._needs_majority(actor):
            return Queue("\x1e".join(actor), actor, actor, True)
        return _recorded_queue(actor)

    def permit(self, queue: Queue, *, is_busy: bool) -> Permit:
        """Returns which of a queue's due tasks this node may start. Also starts a change of owner, if one is needed.

        Args:
            is_busy: this node has tasks of the queue in flight, or completions that are not written yet.
        """
        if queue.is_per_node:
            return self._permit_per_node(queue)
        state = self._kernel.lease.state
        if state is LeaseState.WAITING:
            return Permit.NONE
        if state is not LeaseState.CURRENT:
            return self._without_majority(queue, is_survivor=state is LeaseState.SURVIVOR)
        if queue.needs_majority and not self._hosts.has_host(queue.actor):
            # This node has no host of the actor, so it cannot tell whether the actor writes at the level `local`. Such
            # an actor uses no ballots, and a register names its queue's owner. Check that register, because it may
            # still name this node, which must then transfer the queue.
            queue = _recorded_queue(queue.actor)
        if queue.needs_majority and (self._awaits_announcements() or self._awaits_expiry(queue.actor)):
            return Permit.NONE
        if queue.needs_majority:
            return Permit.ALL if self._proposed(queue.actor, queue.actor) == self._node else Permit.NONE
        return Permit.ALL if queue.name not in self._writing and self._holds(queue, is_busy=is_busy) else Permit.NONE

    def _permit_per_node(self, queue: Queue) -> Permit:
        if not (self._hosts.has_host(queue.actor) and self._kernel.may_run_per_node_work()):
            return Permit.NONE
        return Permit.OWN if self._kernel.is_restored else Permit.ALL

    def is_held(self, name: str) -> bool:
        """Whether this node has acquired a task queue, and the queue's recorded owner is unchanged since."""
        holding = self._held.get(name)
        return holding is not None and holding.record == self._record(name)

    def is_inherited(self, name: str, due_ms: int) -> bool:
        """Whether another process may have run a task of a recorded queue that was due at this time."""
        holding = self._held.get(name)
        return holding is None or due_ms <= holding.since_ms or not self._kernel.lease.is_current

    def changed(self, key: EntryKey) -> str:
        """Handles a changed internal entry. If it records a task queue's owner, returns the queue's name; else ""."""
        if key.key.startswith(_STAND_IN_PREFIX) and key.type_name == _STAND_IN_TYPE:
            self._read_stand_in(key)
        elif key.key.startswith(_QUEUE_PREFIX) and key.type_name == OPAQUE_TYPE:
            return key.key.removeprefix(_QUEUE_PREFIX)
        return ""

    def catch_up_progressed(self) -> None:
        """Rechecks the newly acquired queues, which wait until this node has fetched their previous owners' writes."""
        acquiring, self._acquiring = self._acquiring, {}
        for name in acquiring:
            self._wake(name)

    @property
    def standing_in(self) -> list[str]:
        """The queues whose tasks this node has run without a majority, and that it has not yet handed back."""
        return sorted(self._stand_ins.get(self._node, ()))

    @property
    def is_standing_in(self) -> bool:
        """Whether this node has run a queue's tasks without a majority, and has not yet handed the queue back."""
        return bool(self._stand_ins.get(self._node))

    def stand_in(self, queue: Queue) -> None:
        """Records that this node is about to run a queue's tasks without a majority. Does nothing if it has a majority.

        The record is replicated. When the partition heals, the queue's owner waits until `stand_down` removes the
        record.
        """
        if not (queue.is_per_node or self._kernel.lease.is_current):
            self._change_stand_in("add", queue.name, is_listed=False)

    def stand_down(self, name: str) -> None:
        """Hands an idle queue back to its owner, after this node ran its tasks without a majority (`stand_in`).

        Does nothing until this node has a majority again, or reaches one through a peer.
        """
        if self.is_standing_in and (self._kernel.lease.is_current or self._liveness.majority_nodes()):
            self._change_stand_in("remove", name, is_listed=True)

    # --- with a majority

    def _awaits_announcements(self) -> bool:
        """Whether this node has just gained a majority, and does not know the actors of some voter or linked peer."""
        lease, offers = self._kernel.lease, self._offers
        if self._kernel.now_ns >= lease.since_ns + ANNOUNCEMENT_WAIT_NS:
            return False
        return bool(lease.voters.union(self._routes.reachable).difference(offers.live, offers.read_only, (self._node,)))

    def _awaits_expiry(self, actor: ActorAddress) -> bool:
        """Whether an actor has moved here from a lost node that may still have a lease, and so start its tasks."""
        unexpired = self._liveness.unexpired()
        if not unexpired:
            return False
        leased = unexpired.intersection(self._offers.displaced(actor))
        return not self._kernel.placement.owns(actor, sorted(leased))

    def _holds(self, queue: Queue, *, is_busy: bool) -> bool:
        """Whether this node owns a queue and may start its tasks. If not, starts any change of owner that is due."""
        name, record, proposed = queue.name, self._record(queue.name), self._proposed(queue.hashed, queue.actor)
        holding = self._held.get(name)
        if holding is not None and holding.record != record:
            del self._held[name]
            holding = None
        if record is None or record.owner != self._node:
            # Every node checks the owner, because its requests tell the proposed node which links are missing.
            if (record is None or self._liveness.may_replace(record.owner)) and proposed == self._node:
                self._write(name, record, self._node, "" if record is None else record.owner)
            return False
        if proposed != self._node and self._may_transfer(queue, proposed):
            if not is_busy and not self._wrote_recently(name):
                # `previous` names the last node that ran the queue's tasks, from which the next owner must learn which
                # tasks are done. If this node never got to run any, that is still the owner before it.
                has_served = holding is not None and not holding.catch_up
                self._write(name, record, proposed, self._node if has_served else record.previous)
                return False
            if holding is not None and is_busy and self._pauses_for_transfer(holding):
                return False
        elif holding is not None:
            holding.unwanted_ns = None
        if not self._can_run(queue.actor):
            return False
        if holding is None:
            self._write(name, record, self._node, record.previous)
            return False
        return self._has_caught_up(name, holding) and not self._has_stand_in(name)

    def _may_transfer(self, queue: Queue, node: str) -> bool:
        """Whether this node has a link to the proposed owner, or cannot run the queue and knows that node to work."""
        if node in self._routes.reachable:
            return True
        return not self._can_run(queue.actor) and self._liveness.has_majority(node)

    def _pauses_for_transfer(self, holding: _Holding) -> bool:
        if holding.unwanted_ns is None:
            holding.unwanted_ns = self._kernel.now_ns
        return (self._kernel.now_ns - holding.unwanted_ns) % TRANSFER_CYCLE_NS < TRANSFER_WAIT_NS

    def _has_caught_up(self, name: str, holding: _Holding) -> bool:
        if holding.catch_up:
            lease = self._kernel.lease
            previous = holding.record.previous
            peers = [peer for peer in (previous, *self._stand_ins) if self._is_working(peer)]
            if holding.catch_up_ns + PREVIOUS_WAIT_NS <= self._kernel.now_ns:
                peers = [peer for peer in peers if lease.can_catch_up_with(peer)]
            is_live = self._offers.is_live(previous) and not self._liveness.is_unable(previous)
            if is_live and self._kernel.now_ns < self._written[name][0] + PREVIOUS_WAIT_NS:
                peers.append(previous)
            if not (lease.has_caught_up(holding.catch_up) and lease.has_caught_up_with(holding.catch_up, peers)):
                self._acquiring[name] = None
                return False
            holding.catch_up = 0
        return True

    def _has_stand_in(self, name: str) -> bool:
        return any(name in names and self._is_working(node) for node, names in self._stand_ins.items())

    def _is_working(self, peer: str) -> bool:
        return peer in self._routes.reachable and peer not in self._offers.read_only

    def _proposed(self, hashed: ActorAddress, actor: ActorAddress) -> str:
        """Returns the rendezvous hash's winner among the nodes that host the actor; empty if no node does."""
        placement, peers = self._kernel.placement, self._able_peers(actor)
        own = (self._node,) if self._can_run(actor) and not placement.cedes(actor, peers) else ()
        return placement.winner(hashed, (*peers, *own))

    def _can_run(self, actor: ActorAddress) -> bool:
        """Whether this node has a host for an actor, or a connection to its mesh."""
        return self._hosts.has_host(actor) or self._remote.is_connected(actor.system)

    def _able_peers(self, actor: ActorAddress) -> tuple[str, ...]:
        """Returns the other live nodes that have a host for an actor, or a connection to its mesh."""
        if actor.system not in self._remote.names:
            return self._offers.nodes(actor)
        gateways = self._remote.connected_gateways(actor.system)
        preferred = tuple([node for node in gateways if not self._liveness.is_minority(node)])
        return preferred if preferred or self._can_run(actor) else tuple(gateways)

    def _record(self, name: str) -> _QueueOwner | None:
        match current(self._kernel.replica.read(_register(name)))[0]:
            case (str(owner), str(previous), int(epoch)):
                return _QueueOwner(owner, previous, epoch)
        return None

    def _wrote_recently(self, name: str) -> bool:
        return name in self._written and self._kernel.now_ns < self._written[name][0] + WRITE_PAUSE_NS

    def _write(self, name: str, before: _QueueOwner | None, owner: str, previous: str) -> None:
        """Sets a queue's owner by compare-and-set.

        If the new owner is this node, it holds the queue once a majority has confirmed the write. For `WRITE_PAUSE_NS`
        after a failed write, this method does nothing.
        """
        if self._wrote_recently(name) and self._written[name][1]:
            return
        after = _QueueOwner(owner, previous, 1 if before is None else before.epoch + 1)

        def done(answer: CallFailure | str) -> None:
            self._writing.discard(name)
            self._written[name] = self._kernel.now_ns, answer != STATE_CHANGED
            if answer == STATE_CHANGED and owner == self._node:
                since_ms = 0 if before is None else self._kernel.agreed_ms
                self._held[name] = _Holding(after, self._kernel.lease.begin_catch_up(), self._kernel.now_ns, since_ms)
            self._wake(name)

        self._held.pop(name, None)
        self._writing.add(name)
        swap = Operation("compare_and_set", (None if before is None else list(before), list(after)))
        update = Update(_register(name), (swap,), timeout_ms=WRITE_TIMEOUT_MS, wants_value=False)
        self._workflows.change(update, (), now_ns=self._kernel.now_ns, done=done)

    # --- without a majority

    def _without_majority(self, queue: Queue, *, is_survivor: bool) -> Permit:
        remote = any(node in self._routes.reachable for node in self._able_peers(queue.actor))
        if queue.needs_majority or not (remote or self._can_run(queue.actor)):
            return Permit.NONE
        if is_survivor:
            return Permit.ALL
        majority = self._liveness.majority_nodes()
        if majority is None or not majority.isdisjoint(self._able_peers(queue.actor)):
            return Permit.NONE
        return Permit.OWN

    def _needs_majority(self, actor: ActorAddress) -> bool:
        declared = ActorAddress(actor.system, actor.parent or actor.name)
        described = self._instances.described(declared)
        if described is None or described.state is not StateKind.OPAQUE or described.is_available:
            return False
        # Other nodes do not announce the write level, so it is read from a local definition, even if its host has left.
        definition = self._hosts.definition(declared)
        return definition is None or definition.write_level is None or not definition.write_level.is_local

    def _change_stand_in(self, operation: str, name: str, *, is_listed: bool) -> None:
        names = self._stand_ins.setdefault(self._node, set())
        if (name in names) is is_listed:
            key = mesh_kinds.STAND_IN.key(self._node)
            # If the write is refused, `names` stays unchanged, so that the next call tries again.
            with suppress(ReplicationError):
                self._kernel.replica.update(
                    key, [Operation(operation, (name,))], ticket=None, wall_ms=self._kernel.wall_ms
                )
                names ^= {name}

    def _read_stand_in(self, key: EntryKey) -> None:
        """Refreshes the cached copy of a *stand-in set*: the queues that one node has run without a majority.

        Wakes the queues that have left the set. If the local node holds such a queue, it begins a catch-up round, so
        that it does not repeat the tasks that the stand-in completed.
        """
        node, view = key.key.removeprefix(_STAND_IN_PREFIX), self._kernel.replica.read(key)
        value = None if view is None else view.value()
        names = {str(name) for name in value} if isinstance(value, list | tuple) else set()
        before, self._stand_ins[node] = self._stand_ins.get(node, set()), names
        for name in sorted(before - names):
            if name in self._held:
                self._held[name].catch_up = self._kernel.lease.begin_catch_up()
                self._held[name].catch_up_ns = self._kernel.now_ns
                self._held[name].since_ms = self._kernel.agreed_ms
            self._wake(name)


def _recorded_queue(actor: ActorAddress) -> Queue:
    """Returns the queue of an actor whose state is not written under ballots. A register names its owner."""
    system, name, template = actor
    if not template:
        return Queue(f"{system}\x1f{name}", actor, actor, False)
    bucket = crc32(name.encode("utf-8", "surrogatepass")) % BUCKETS
    hashed = ActorAddress(system, f"{template}\x1f{bucket}")
    return Queue(f"{system}\x1f{hashed.name}", actor, hashed, False)


def _register(name: str) -> EntryKey:
    return mesh_kinds.QUEUE_OWNER.key(name)

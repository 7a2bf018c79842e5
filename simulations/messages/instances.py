"""Instances that expire: one that is in use keeps its state and its record, and an idle one leaves nothing.

Clients add numbers to a few instances of two templates, one with a CRDT and one with an opaque state. The hosts are
restarted with a longer ttl, with the first one again, and after the faults with none. Each instance then changes once
more. It must keep all numbers since its last pause that could have reached the ttl.

Other instances are spawned or changed, at times around their expiry, and then left alone. Their ttl never changes.
"""

import random
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, cast

from crdtmesh.common.entry_keys import DEADLINE_PREFIX, INSTANCE_SEPARATOR, MESH_SYSTEM, TIMED_PREFIX
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, timer
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import WALL_BASE_MS, MachineClock
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.wire import payloads
from simulations.clients.workload import SYSTEM
from simulations.messages.clients import NodeClient
from simulations.messages.conditions import Conditions
from simulations.world.cluster import Cluster
from simulations.world.node import SimulatedNode
from simulations.world.workloads import Workload

TTL_S: Final = 10
LONGER_TTL_S: Final = 14
IDLE_TTL_S: Final = 2

# A longer pause may end an instance. The rest of the ttl covers the clocks' tolerance, and a voter that has just gone
# silent.
PAUSE_NS_MAX: Final = 5 * SECOND_NS
WRONG_MS: Final = 1_000
TIMEOUT_MS: Final = 2_000

BUSY_TYPES: Final = {"basket": "ORSet", "tab": "LWWRegister"}
IDLE_TYPES: Final = {"guest-basket": "ORSet", "guest-tab": "LWWRegister"}
INSTANCE_PREFIXES: Final = tuple(f"{template}{INSTANCE_SEPARATOR}" for template in (*BUSY_TYPES, *IDLE_TYPES))
BUSY: Final = [ActorAddress(SYSTEM, f"regular-{template}", template) for template in BUSY_TYPES]
IDLE: Final = [ActorAddress(SYSTEM, f"{template}-{number}", template) for template in IDLE_TYPES for number in range(4)]


@dataclass
class _Use:
    """The numbers that an instance must have, and when the latest of them was sent.

    Attributes:
        is_final: that was after the release without a ttl.
    """

    numbers: set[int]
    sent_ns: int
    is_final: bool


class InstanceWork(Workload):
    """The templates, their clients and releases, and the checks."""

    def __init__(self, conditions: Conditions) -> None:
        self._conditions = conditions
        self._scheduler = conditions.scheduler
        self._rng = conditions.streams.stream("instances")
        self._ttl_s: int | None = TTL_S
        self._last_number = 0
        self._handled_at: dict[int, str] = {}
        self._uses: dict[ActorAddress, _Use] = {}
        self._wrong: set[str] = set()
        self._clients = [
            NodeClient(conditions, (each.parent, number), partial(self._use, each))
            for each in BUSY
            for number in range(2)
        ]
        self._guest = NodeClient(conditions, ("guest", 0), self._visit)
        conditions.sample(self._note_wrong_clocks)

    def _note_wrong_clocks(self) -> None:
        true_ms = WALL_BASE_MS + self._scheduler.now_ns // MILLISECOND_NS
        nodes = self._conditions.mesh.nodes.values()
        self._wrong.update(node.name for node in nodes if abs(node.wall_ms() - true_ms) > WRONG_MS)

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the templates of the present release to a host."""
        work = self

        class Basket:
            @action
            def add(self, ctx: Context[Any], number: int) -> None:
                work._handled_at[number] = node
                if isinstance(ctx.state, dict):
                    ctx.state[str(number)] = True
                else:
                    ctx.state.add(number)

            @action
            def look(self, ctx: Context[Any], number: int) -> None:
                """Changes nothing, but activates the instance at a node that may lack its latest changes."""

        class Guest(Basket):
            @timer(every=60)
            def remind(self, ctx: Context[Any]) -> None:
                """Makes the instance register a timer."""

        system.actor("basket", unnamed=True, state="ORSet", ttl=self._ttl_s)(Basket)
        system.actor("tab", unnamed=True, state=dict, ttl=self._ttl_s)(Basket)
        system.actor("guest-basket", unnamed=True, state="ORSet", ttl=IDLE_TTL_S)(Guest)
        system.actor("guest-tab", unnamed=True, state=dict, ttl=IDLE_TTL_S)(Guest)

    def start(self) -> None:
        """Starts the clients, and schedules the releases."""
        for client in (*self._clients, self._guest):
            client.start()
        run = self._conditions.run
        if not run.is_fault_free:
            self._scheduler.after(run.faulty_ns // 3, lambda: self._release(LONGER_TTL_S))
            self._scheduler.after(run.faulty_ns // 2, lambda: self._release(TTL_S))

    def _release(self, ttl_s: int | None) -> None:
        if self._ttl_s is None:  # the workload started late, so this release would undo the final one
            return
        self._ttl_s = ttl_s
        cluster = cast("Cluster", self._conditions.mesh)
        for name in cluster.names:
            self._scheduler.after(self._rng.randint(0, SECOND_NS), partial(cluster.crash_host, name))

    def stop(self) -> None:
        """Removes the ttl of the busy instances. Their clients go on until each instance has changed once more."""
        self._guest.stop()
        self._release(None)

    def lost(self, node: SimulatedNode) -> None:
        """Ends the calls at a node whose process has ended."""
        for client in (*self._clients, self._guest):
            client.lost(node)

    async def _call(self, calls: PendingCalls, instance: ActorAddress, name: str) -> int | None:
        """Calls an action with a new number. Returns the number if the call succeeded."""
        self._last_number = number = self._last_number + 1
        type_url, payload = payloads.encode(number)
        reply = await calls.invoke(
            instance, name, type_url=type_url, payload=payload, timeout_ms=TIMEOUT_MS, extra=None
        )
        return None if isinstance(reply, CallFailure) else number

    async def _visit(self, _: SimulatedNode, calls: PendingCalls) -> None:
        await self._call(calls, self._rng.choice(IDLE), self._rng.choice(("add", "add", "look")))

    async def _use(self, instance: ActorAddress, node: SimulatedNode, calls: PendingCalls) -> None:
        if instance in self._uses and self._uses[instance].is_final:
            return
        sent_ns = self._scheduler.now_ns
        # Only one node adds, so that the others are left with an old expiry time in a partition.
        if self._ttl_s is not None and node.name != self._conditions.mesh.names[0]:
            await self._call(calls, instance, "look")
            return
        is_final = self._is_released(instance)
        number = await self._call(calls, instance, "add")
        if number is None or not (is_final or self._renews(self._handled_at[number])):
            return
        use = self._uses.get(instance)
        if use is None or (not use.is_final and self._scheduler.now_ns > use.sent_ns + PAUSE_NS_MAX):
            use = self._uses[instance] = _Use(set(), sent_ns, is_final)
        use.numbers.add(number)
        use.sent_ns = max(use.sent_ns, sent_ns)
        use.is_final |= is_final

    def _is_released(self, instance: ActorAddress) -> bool:
        """Whether every running node knows that an instance's template has no ttl any more."""
        state = _state_of(instance)
        return self._ttl_s is None and all(
            node.replica.lifetimes.ttl_of(state) == 0 for node in self._conditions.ready()
        )

    def _renews(self, name: str) -> bool:
        """Whether a change at a node is sure to count: all nodes know it as a voter."""
        self._note_wrong_clocks()
        return all(
            self._conditions.is_member(node) and name in node.replica.voters(MESH_SYSTEM)
            for node in self._conditions.ready()
        )

    @property
    def _is_checked(self) -> bool:
        """Whether most clocks were right, and all nodes are running on the disks that they began with."""
        conditions = self._conditions
        has_right_clocks = 2 * len(self._wrong) < len(conditions.mesh.names)
        return has_right_clocks and conditions.is_whole and not conditions.history.wipes

    def unfinished(self) -> list[str]:
        """Reports what is left of idle instances, and waits until the busy ones would have expired."""
        if not self._is_checked:
            return []
        waits_ns = self._scheduler.now_ns - (LONGER_TTL_S + 1) * SECOND_NS
        found = [
            f"{each} has not outlived its old expiry time yet"
            for each in BUSY
            if each not in self._uses or not self._uses[each].is_final or self._uses[each].sent_ns > waits_ns
        ]
        if self._wrong:  # a clock that is ahead sets a later time
            return found
        return found + [f"{node.name} still has {text}" for node in self._conditions.ready() for text in _left_at(node)]

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the broken guarantees."""
        found = []
        for node in self._conditions.ready() if self._is_checked else ():
            for instance, use in self._uses.items():
                if use.is_final and (lost := use.numbers - _numbers_in(node, instance)):
                    found.append(f"{instance} was in use, but lacks {sorted(lost)[:5]} at {node.name}")
                if use.is_final and not node.engine.runtime.instances.is_recorded(instance):
                    found.append(f"{instance} was in use, but is not recorded at {node.name}")
        return [f"instances: {text}" for text in found[:3]]


def _state_of(instance: ActorAddress) -> EntryKey:
    return EntryKey(SYSTEM, state_key(instance), {**BUSY_TYPES, **IDLE_TYPES}[instance.parent])


def _numbers_in(node: SimulatedNode, instance: ActorAddress) -> set[int]:
    entry = node.replica.read(_state_of(instance))
    if entry is None:
        return set()
    if entry.key.type_name == "ORSet":
        return set(cast("list[int]", entry.value()))
    state = opaque.from_plain(opaque.current(entry.store))
    return set(map(int, payloads.decode(state.type_url, state.data)))


def _left_at(node: SimulatedNode) -> list[str]:
    """Describes the states, records, timers and deadlines of idle instances that a node stores."""
    left = [f"the state of {each}" for each in IDLE if node.replica.written(_state_of(each)) is not None]
    left += [f"the record of {each}" for each in IDLE if node.engine.runtime.instances.is_recorded(each)]
    for prefix in (TIMED_PREFIX, DEADLINE_PREFIX):
        left += [repr(key.key) for key in node.replica.keys(MESH_SYSTEM, prefix) if "guest-" in key.key]
    return left

"""Clients of real nodes that record each request, outcome and time in the simulator's history format.

Each set element and each register text is written by exactly one call, so the final states show which calls took
effect. `witnesses` makes that inference.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Sequence
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.state import EntryUpdate, Session
from simulations.clients.history import Call, History, Outcome
from simulations.clients.state_clients import ONCE_PREFIX, SURE_PREFIX
from simulations.clients.workload import UP_PREFIX

THINK_S_MEAN: Final = 0.1
STICKINESS: Final = 0.8
KEYS: Final = 3
TAGS_PREFIX: Final = "tags-"
AMOUNT_MAX: Final = 9
BATCH_MAX: Final = 4

# Far more than a reachable majority needs. A client that times out records an unknown outcome.
LEVEL_TIMEOUT_S: Final = 2.0
LEVELS: Final = 0.15

# First id of the burst clients, which are fast enough to put several calls into each commit.
BURST_FIRST: Final = 1_000
BURST_CLIENTS: Final = 8
BURST_CALLS_MAX: Final = 16

# Maximum attempts for an update with an operation id while its outcome is unknown.
ATTEMPTS_MAX: Final = 5

KINDS: Final = {"up": 5, "read": 5, "move": 3, "add": 4, "batch": 2, "remove": 2, "set": 3}

STATE_KINDS: Final = {"sure": 3, "look": 3, "follow": 2, "pair": 2, "scan": 2, "once": 2}
"""What `State` promises beside: `sure` adds to a set, `look` reads it at a majority, `follow` reads it at any node with
the token of this client's last answer; `pair` changes two entries at once, `scan` lists them; `once` counts up with an
operation id, until the outcome is known."""


class Clients:
    """Concurrent clients of one mesh, each with one call in flight.

    Args:
        system: the system that only these clients use.
        nodes: a connected client for each node, by name.
        seed: determines their requests.
    """

    def __init__(self, system: str, nodes: dict[str, Client], seed: str) -> None:
        self.history = History()
        self.system = system
        self._nodes = nodes
        self._seed = seed
        self._is_over = asyncio.Event()
        self._last: dict[int, Call] = {}
        self._removable: dict[tuple[str, str], list[str]] = {}
        self._numbers: dict[int, int] = {}
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, count: int) -> None:
        """Begins to call."""
        self._tasks = [asyncio.create_task(self._work(number)) for number in range(count)]

    async def finish(self) -> None:
        """Stops making calls, and waits for the calls in flight."""
        self._is_over.set()
        await asyncio.gather(*self._tasks)

    def cancel(self) -> None:
        """Cancels the remaining clients without waiting. Used when the trial has already failed."""
        for task in self._tasks:
            task.cancel()

    def lost_disk(self, node: str) -> None:
        """Records that a node lost its disk, and with it the elements that it could have been asked to remove."""
        self.history.wipes.append((node, time.monotonic_ns()))
        for name, key in list(self._removable):
            if name == node:
                del self._removable[name, key]

    def burst(self, node: str) -> None:
        """Adds elements at one node without pausing, so that some calls are in flight when a fault hits the node."""
        numbers = range(BURST_FIRST, BURST_FIRST + BURST_CLIENTS)
        self._tasks += [asyncio.create_task(self._hurry(number, node)) for number in numbers]

    async def _hurry(self, number: int, node: str) -> None:
        tags = EntryKey(self.system, "tags-0", "ORSet")
        for _ in range(BURST_CALLS_MAX):
            add = Operation("add", (f"{number}.{len(self.history.calls)}",))
            call = self._begun(number, node, tags, (add,), "local")
            await self._call(call)
            if call.outcome is not Outcome.OK:
                return

    async def _work(self, number: int) -> None:
        rng = random.Random(f"{self._seed}:{number}")
        node = rng.choice(sorted(self._nodes))
        while not self._is_over.is_set():
            if rng.random() >= STICKINESS:
                node = rng.choice(sorted(self._nodes))
            await self._call(self._draw(rng, number, node))
            try:
                await asyncio.wait_for(self._is_over.wait(), rng.expovariate(1 / THINK_S_MEAN))
            except TimeoutError:
                continue

    def _draw(self, rng: random.Random, number: int, node: str) -> Call:
        kinds = KINDS | STATE_KINDS
        kind = rng.choices(list(kinds), list(kinds.values()))[0]
        index = rng.randrange(KEYS)
        if kind in STATE_KINDS:
            return self._ask_state(rng, number, node, kind, index)
        level = "majority" if rng.random() < LEVELS else "local"
        entry, operations = self._wanted(rng, number, node, kind, index)
        return self._begun(number, node, entry, operations, level if operations else "local")

    def _ask_state(self, rng: random.Random, number: int, node: str, kind: str, index: int) -> Call:
        """Makes a call of one of the STATE_KINDS."""
        add = (Operation("add", (f"{number}.{len(self.history.calls)}",)),)
        sure = EntryKey(self.system, f"{SURE_PREFIX}{index}", "ORSet")
        if kind == "sure":
            return self._begun(number, node, sure, add, rng.choice(("majority", "local")))
        if kind == "once":
            once = EntryKey(self.system, f"{ONCE_PREFIX}{index}", "PNCounter")
            call = self._begun(number, node, once, (Operation("increment", (rng.randint(1, AMOUNT_MAX),)),), "majority")
            call.operation_id = f"{number}.{call.number}"
            return call
        pair = [EntryKey(self.system, f"{{pair-{index}}}{part}", "ORSet") for part in "ab"]
        if kind == "pair":
            call = self._begun(number, node, pair[0], add, "local")
            call.others = (pair[1],)
            return call
        if kind == "scan":
            call = self._begun(number, node, EntryKey(self.system, f"{{pair-{index}}}", ""), (), "local")
            call.is_list = True
            return call
        last = self._last.get(number)
        if kind == "follow" and last is not None:
            call = self._begun(number, rng.choice(sorted(self._nodes)), last.key, (), "local")
            call.after, call.brought = last.number, last.token
            return call
        return self._begun(number, node, sure, (), "majority")

    def _begun(self, number: int, node: str, entry: EntryKey, operations: tuple[Operation, ...], level: str) -> Call:
        """Records the start of a call in the history."""
        call = Call(
            number=len(self.history.calls),
            client=number,
            node=node,
            key=entry,
            operations=operations,
            is_update=bool(operations),
            level=level,
            needed=1 if level == "local" else len(self._nodes) // 2 + 1,
            voters=frozenset(self._nodes),
            invoked_ns=time.monotonic_ns(),
        )
        if operations and entry.type_name in {"ORSet", "LWWRegister"}:
            first = self._numbers.get(number, 0) + 1
            self._numbers[number] = first + len(operations) - 1
            call.event = EventRun(number.to_bytes(16, "big"), first, first + len(operations) - 1, 0)
        self.history.calls.append(call)
        return call

    def _wanted(
        self, rng: random.Random, number: int, node: str, kind: str, index: int
    ) -> tuple[EntryKey, tuple[Operation, ...]]:
        unique = f"{number}.{len(self.history.calls)}"
        amount = rng.randint(1, AMOUNT_MAX)
        counter = EntryKey(self.system, f"{UP_PREFIX}{index}", "PNCounter")
        tags = EntryKey(self.system, f"{TAGS_PREFIX}{index}", "ORSet")
        if kind == "up":
            return counter, (Operation("increment", (amount,)),)
        if kind == "read":
            return counter, ()
        if kind == "move":
            moved = Operation(rng.choice(("increment", "decrement")), (amount,))
            return EntryKey(self.system, f"balance-{index}", "PNCounter"), (moved,)
        if kind == "set":
            return EntryKey(self.system, f"note-{index}", "LWWRegister"), (Operation("set", (unique,)),)
        if kind == "remove":
            # Remove only elements that this node acknowledged. It has observed them, so the removal must win.
            seen = self._removable.get((node, tags.key), [])
            if seen:
                return tags, (Operation("remove", (seen.pop(rng.randrange(len(seen))),)),)
        size = rng.randint(2, BATCH_MAX) if kind == "batch" else 1
        return tags, tuple(Operation("add", (f"{unique}.{part}",)) for part in range(size))

    async def _call(self, call: Call) -> None:
        await self._attempt(call)
        while call.operation_id and call.outcome is Outcome.UNKNOWN and call.attempts < ATTEMPTS_MAX:
            await asyncio.sleep(THINK_S_MEAN)
            call.attempts += 1
            await self._attempt(call)
        call.completed_ns = time.monotonic_ns()
        if call.outcome is Outcome.OK and call.key.key.startswith(SURE_PREFIX):
            self._last[call.client] = call
        if call.outcome is Outcome.OK and call.key.key.startswith(TAGS_PREFIX) and call.operations[0].name == "add":
            seen = self._removable.setdefault((call.node, call.key.key), [])
            seen += [str(operation.arguments[0]) for operation in call.operations]

    async def _attempt(self, call: Call) -> None:
        try:
            await (self._update(call) if call.is_update else self._read(call))
            call.outcome = Outcome.OK
        except CallError as error:
            # If an earlier attempt may have been applied, a later `not_applied` does not make the outcome certain.
            is_sure = error.outcome == "not_applied" and call.outcome is not Outcome.UNKNOWN
            call.outcome = Outcome.FAILED if is_sure else Outcome.UNKNOWN
            call.reason = f"{error.code}: {error}"

    async def _update(self, call: Call) -> None:
        state, key = self._nodes[call.node].state, call.key
        timeout_s = None if call.level == "local" else LEVEL_TIMEOUT_S
        if call.others:
            updates = [EntryUpdate(each.key, each.type_name, call.operations) for each in call.keys]
            await state.update_together(key.system, updates, write=call.level, timeout=timeout_s)
            return
        session = Session()
        _, call.value = await state.update(
            *(key.system, key.key, key.type_name, call.operations),
            write=call.level,
            session=session,
            operation_id=call.operation_id,
            timeout=timeout_s,
        )
        call.token = session.tokens(key.system)[-1]

    async def _read(self, call: Call) -> None:
        state, key = self._nodes[call.node].state, call.key
        if call.is_list:
            call.value = {entry.key: entry.value async for entry in state.list(key.system, key.key)}
            return
        session = Session()
        session.saw(key.system, call.brought)
        timeout_s = None if call.level == "local" and not call.brought else LEVEL_TIMEOUT_S
        entry = await state.get(*key, read=call.level, session=session, timeout=timeout_s)
        call.value = entry.value if entry is not None else None
        call.token = session.tokens(key.system)[-1]


def count(calls: Sequence[Call], outcome: Outcome) -> int:
    """Returns the number of updates with this outcome."""
    return sum(1 for call in calls if call.is_update and call.outcome is outcome)

"""Random histories of one actor on two nodes, in which each host's copy of the state is compared with its node's value.

The replicas, runtimes, messages and `ctx.state` objects are production code. Only the streams are left out.
"""

import random
from collections import Counter
from typing import Any

from crdtmesh.crdts.parts import SETS
from crdtmesh.crdts.removals import removal_of
from crdtmesh.edge.grpc_api.hosts.state_updates import state_message
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import StateUpdate
from crdtmesh.sdk.host.copies.state_changes import decode_change
from crdtmesh.sdk.live.registry import live_type
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import TurnBatch
from tests.unit.crdtmesh.runtime import mesh

ACTOR = ActorAddress(mesh.SYSTEM, "shared")
KEYS = ("a", "b", "cc", "d")
_IN_ANY_MAP = (
    "ORSet",
    "RWSet",
    "GSet",
    "TwoPhaseSet",
    "LWWMap",
    "ORMultiMap",
    "JsonDocument",
    "ExactCounter",
    "EWFlag",
)


def edit(state: Any, rng: random.Random, key: str, *, may_nest: bool = True) -> None:
    """Makes one random change, as a handler would."""
    kind, number, is_removal = state.type_name, rng.randrange(1, 4), rng.random() < 0.3
    if kind == "JsonDocument":
        _edit_json(state, rng, key)
    elif kind == "ExactCounter":
        state.reset() if is_removal else state.increment(number)
    elif kind == "EWFlag":
        state.disable() if is_removal else state.enable()
    elif is_removal and kind != "GSet":
        state.discard(key) if kind == "ORSet" else state.remove(key)
    elif kind in SETS:
        state.add(key)
    elif kind == "LWWMap":
        state.put(key, rng.choice([None, number, {"cents": number}]))
    elif kind == "PNCounterMap":
        state.increment(key, number)
    elif kind == "ORMultiMap":
        rng.choice([state.add_binding, state.remove_binding])(key, number)
    else:
        kinds = (*_IN_ANY_MAP, "ORMap", "RWMap") if may_nest else _IN_ANY_MAP
        present = sorted(state.value.get(key, ()))
        inner = rng.choice(present if present and rng.random() < 0.7 else kinds)
        edit(state[key, live_type(inner)], rng, rng.choice(KEYS[:2]), may_nest=False)


def _edit_json(view: Any, rng: random.Random, key: str) -> None:
    value = rng.choice([rng.randrange(9), {}, [], {"a": {"b": 1}}, {"a": 1, "b": [2]}, [{"a": 1}, 2]])
    is_list = hasattr(view, "insert")
    step = rng.randrange(len(view) + 1) if is_list else key
    is_present = step < len(view) if is_list else step in view
    if is_present and not isinstance(view[step], int) and rng.random() < 0.7:
        _edit_json(view[step], rng, rng.choice(KEYS[:2]))
    elif is_present and rng.random() < 0.6:
        del view[step]
    elif is_list and is_present and rng.random() < 0.5:
        view.move(step, 0)
    elif is_list:
        view.insert(step, value)
    else:
        view[step] = value


def edit_lists(state: Any, rng: random.Random) -> None:
    """Makes one random change in a list of rows, each of which has a list of its own."""

    def row() -> Any:
        return rng.choice([rng.randrange(99), [1, 2], *[{"a": rng.randrange(99), "b": [1, {"a": 2}, 3]}] * 4])

    if not hasattr(state.get("a"), "insert"):
        state["a"] = [row() for _ in range(8)]
    view = state["a"]
    while view and rng.random() < 0.4:
        inner = view[rng.randrange(min(len(view), 3))]
        inner = inner.get("b") if hasattr(inner, "keys") else inner
        view = inner if hasattr(inner, "insert") else view
    verb = rng.choice(["insert", "extend", "replace", "delete", "move", "within", "within"]) if view else "insert"
    index = rng.randrange(max(1, len(view)))
    if verb == "insert":
        view.insert(index, row())
    elif verb == "extend":
        view.extend([row(), row()])
    elif verb == "delete":
        del view[index]
    elif verb == "move":
        view.move(index, rng.randrange(len(view)))
    elif verb == "replace" or isinstance(view[index], int):
        view[index] = row()
    else:
        _edit_json(view[index], rng, rng.choice(KEYS[:2]))


def comparable(type_name: str, value: Any) -> Any:
    """Returns a value without the order of its sets, in which a host's own additions come last."""
    if type_name in SETS:
        return set(value or ())
    if type_name == "ORMultiMap":
        return {key: set(bound) for key, bound in value.items()}
    if type_name in ("ORMap", "RWMap", "UWMap"):
        return {key: {kind: comparable(kind, each) for kind, each in held.items()} for key, held in value.items()}
    return value


class Site:
    """A node with one host.

    Attributes:
        state: the host's copy.
        received: the state updates that the host got, as messages.
    """

    def __init__(self, name: str, type_name: str, *, applies_parts: bool = True, applies_edits: bool = True) -> None:
        self.node = mesh.Node(name, is_new=name != "a")
        self.key = EntryKey(ACTOR.system, ACTOR.name, type_name)
        self.state = live_type(type_name)()
        self.received: list[Any] = []
        self._host = self.node.connect(mesh.definition(ACTOR, type_name))
        if applies_parts:
            self.node.runtime.host_supports(self._host.id, parts=True, edits=applies_edits)

    def call(self) -> int:
        return self.node.call(ACTOR, "add")

    def answer(self, handler: Any, *, fails: bool = False) -> bool:
        """Runs the next turn with this handler. Returns False if no turn is waiting."""
        self._host.take()
        queue = self._host.queue
        while queue and isinstance(queue[0], StateUpdate):
            sent = TurnBatch(states=[state_message(queue.pop(0))]).SerializeToString()
            self.received += TurnBatch.FromString(sent).states
            decode_change(self.received[-1]).apply_to(self.state)
        if not queue:
            return False
        turn = queue.pop(0)
        handler(self.state)
        if fails:
            self.state.roll_back()
            self._host.answer([], [(turn.number, "it broke", ErrorCode.HANDLER_ERROR)])
        else:
            operations = tuple(self.state.pending)
            self.state.commit()
            self._host.answer([(turn.number, mesh.TYPE_URL, b"", operations)], [])
        return True

    def run(self, handler: Any) -> None:
        """Ends the waiting turns without changes, and then runs one turn, which must succeed."""
        while self.answer(lambda _: None):
            pass
        call = self.call()
        self.answer(handler)
        self.node.reply(call)

    def check(self) -> None:
        """Asserts that a new turn sees the node's value."""
        self.run(lambda _: None)
        kind = self.key.type_name
        expected = comparable(kind, self.node.value(self.key) or {})
        assert expected == comparable(kind, self.state.value), "the host's copy differs"


class History:
    """Turns, failed turns, direct updates, partitions with their repairs, deletions and expiry, in a random order."""

    def __init__(self, type_name: str, seed: int, **abilities: bool) -> None:
        self._rng = random.Random(seed)
        self._sites = [Site(name, type_name, **abilities) for name in "ab"]
        self._nodes = [site.node for site in self._sites]
        mesh.link_voters(*self._nodes)

    def run(self, steps: int) -> Counter[str]:
        """Runs the history, and returns how many updates of each kind the hosts got."""
        weights = {
            Site.call: 25,
            self._answer: 30,
            self._deliver: 20,
            Site.check: 8,
            self._update: 4,
            self._fill: 2,
            self._repair: 2,
            self._delete: 0.5,
            self._expire: 0.5,
        }
        self._fill(self._sites[0])
        for step in self._rng.choices(list(weights), list(weights.values()), k=steps):
            step(self._rng.choice(self._sites))
        for site in self._sites:
            site.check()
        return Counter(update.WhichOneof("update") for update in self.received)

    @property
    def received(self) -> list[Any]:
        """The state updates that the hosts got, as messages."""
        return [update for site in self._sites for update in site.received]

    def _handle(self, state: Any) -> None:
        for key in self._rng.choices(KEYS, k=self._rng.randint(1, 3)):
            edit(state, self._rng, key)

    def _answer(self, site: Site) -> None:
        site.answer(self._handle, fails=self._rng.random() < 0.2)

    def _fill(self, site: Site) -> None:
        """Adds keys that rarely change, so that a change is smaller than the state."""
        site.run(lambda state: [edit(state, self._rng, f"other-{number}") for number in range(12)])

    def _deliver(self, _site: Site) -> None:
        mesh.deliver(*self._nodes)

    def _update(self, site: Site, ttl_ms: int | None = None) -> None:
        scratch = live_type(site.key.type_name)()
        edit(scratch, self._rng, self._rng.choice(KEYS))
        for operation in scratch.pending:
            site.node.update(site.key, operation.name, *operation.arguments, ttl_ms=ttl_ms)

    def _repair(self, site: Site) -> None:
        mesh.unlink(*self._nodes)
        site.run(self._handle)
        mesh.link_voters(*self._nodes)

    def _delete(self, site: Site) -> None:
        site.node.update(site.key, removal_of(site.key.type_name).name)

    def _expire(self, site: Site) -> None:
        self._update(site, ttl_ms=1_000)
        mesh.run(1_500, *self._nodes)


class ListHistory(History):
    """A history of a document in which most changes are in nested lists."""

    def __init__(self, seed: int, **abilities: bool) -> None:
        super().__init__("JsonDocument", seed, **abilities)

    def _handle(self, state: Any) -> None:
        for _ in range(self._rng.randint(1, 3)):
            edit_lists(state, self._rng) if self._rng.random() < 0.95 else edit(state, self._rng, "a")

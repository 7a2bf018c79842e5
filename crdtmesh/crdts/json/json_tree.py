"""Store of a JSON document: one DotFun from dot to *fact*, and the tree that is derived from it.

A document nests objects and lists under one causal context. Each fact contains its own path, and a join keeps or drops
each dot independently, so joining documents is joining one flat DotFun. The tree is an index over the facts. It is
built on first use, and `absorb` keeps it up to date, so a change costs O(size of the change). A delta needs a tree only
to be encoded.

    fact       path, kind, and the payload of that kind
    path       steps from the root: a string selects an object's key, a `Uid` selects a list's element
    REGISTER   (time, replica id, canonical scalar): a write of a scalar, as in an LWWRegister
    OBJECT     an object exists at the path, possibly empty
    LIST       a list exists at the path, possibly empty
    PLACE      (position): the element was moved to this position

If replicas concurrently wrote different shapes at one path, all of them are kept. An element without content is absent
from its list, even if it was moved concurrently.

The module is long because the facts and the tree that is derived from them must change together.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from functools import partial
from itertools import repeat
from typing import Final, NamedTuple, TypeAlias, cast

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.context import CausalContext, require_same_table
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.gil_yield import with_pauses
from crdtmesh.crdts.core.stores import are_unseen, dots_in_context, spans


class Kind(IntEnum):
    """The kind of a fact. See the module docstring."""

    REGISTER = 0
    OBJECT = 1
    LIST = 2
    PLACE = 3


class Uid(NamedTuple):
    """The identity of a list element: its original position, and the dot that created it.

    Identities sort by position, then replica id, then dot number. This is the list order of unmoved elements on every
    replica.
    """

    position: bytes
    replica_id: bytes
    dot: Dot


Step: TypeAlias = str | Uid
Path: TypeAlias = tuple[Step, ...]
Order: TypeAlias = list[tuple[bytes, Uid]]
"""The position and identity of each visible element of a list, sorted."""


class Fact(NamedTuple):
    """The immutable payload of one dot: a write, a container or a move at one path.

    Facts are totally ordered, so that all replicas keep the same fact if a reused replica id gives one dot two facts.
    """

    path: Path
    kind: Kind
    time: int = 0
    replica_id: bytes = b""
    data: bytes = b""

    def __lt__(self, other: tuple[object, ...]) -> bool:
        assert isinstance(other, Fact)
        return self._rank() < other._rank()

    def __gt__(self, other: tuple[object, ...]) -> bool:
        assert isinstance(other, Fact)
        return self._rank() > other._rank()

    def _rank(self) -> tuple[object, ...]:
        """Returns a sort key in which key steps and element steps are comparable. Keys sort before elements."""
        return [(step,) if isinstance(step, str) else ("", *step) for step in self.path], self[1:]


Leaf: TypeAlias = tuple[Dot, Fact]
"""A location with a single fact that is not a move. Most locations are leaves, which saves a `Node` for each."""


def scalar_leaves(
    paths: Iterable[Path], dots: Iterable[Dot], data: Iterable[bytes], *, times: Iterable[int], replica_id: bytes
) -> Iterator[Leaf]:
    """Builds the leaves for many scalars of one writer, with loops that run in C."""
    rows = zip(paths, repeat(Kind.REGISTER), times, repeat(replica_id), data)  # not strict: `repeat` is infinite
    return zip(dots, map(_new_fact, rows), strict=True)


def uids_of(positions: Iterable[bytes], replica_id: bytes, dots: Iterable[Dot]) -> list[Uid]:
    """Builds the identities of many elements that one replica created, with loops that run in C."""
    return list(map(_new_uid, zip(positions, repeat(replica_id), dots)))  # not strict: `repeat` is infinite


# Equivalent to `Fact(...)` and `Uid(...)`, but without a Python-level call for each instance.
_new_fact: Final = cast("Callable[[tuple[object, ...]], Fact]", partial(tuple.__new__, Fact))
_new_uid: Final = cast("Callable[[tuple[object, ...]], Uid]", partial(tuple.__new__, Uid))


class Node:
    """One location in a document, with everything nested in it.

    Attributes:
        facts: the facts about this location itself.
        keys: the children of an object, by key.
        elements: the children of a list, by element identity.
        weight: number of facts here and below, excluding moves. The location is visible if this is not 0.
    """

    __slots__ = ("_is_order_shared", "_order", "elements", "facts", "keys", "weight")

    def __init__(self) -> None:
        self.facts: dict[Dot, Fact] = _NO_FACTS
        self.keys: dict[str, Node | Leaf] = _NO_KEYS
        self.elements: dict[Uid, Node | Leaf] = _NO_ELEMENTS
        self.weight = 0
        self._order: Order | None = None
        self._is_order_shared = False

    @property
    def is_object(self) -> bool:
        """Whether an object is visible here, possibly among other shapes."""
        return any(fact.kind is Kind.OBJECT for fact in self.facts.values()) or any(
            weight_of(child) for child in self.keys.values()
        )

    @property
    def is_list(self) -> bool:
        """Whether a list is visible here, possibly among other shapes."""
        return any(fact.kind is Kind.LIST for fact in self.facts.values()) or any(
            weight_of(child) for child in self.elements.values()
        )

    @property
    def writes(self) -> list[tuple[int, bytes, bytes]]:
        """The concurrent scalar writes here as (time, replica id, canonical value), sorted so the winner is last."""
        return sorted(fact[2:] for fact in self.facts.values() if fact.kind is Kind.REGISTER)

    def place_of(self, uid: Uid) -> bytes:
        """Returns the position of this node's element: its greatest move target, or else its original position."""
        return max((fact.data for fact in self.facts.values() if fact.kind is Kind.PLACE), default=uid.position)

    @property
    def order(self) -> list[tuple[bytes, Uid]]:
        """Returns (position, uid) of the visible elements in list order. Callers must not modify the result."""
        if self._order is None:
            self._order = sorted(
                [
                    (uid[0] if isinstance(child, tuple) else child.place_of(uid), uid)
                    for uid, child in with_pauses(self.elements.items())
                    if weight_of(child)
                ]
            )
        return self._order

    def frozen_order(self) -> Order:
        """Like `order`, but later changes do not affect the result. The first of them copies the order."""
        self._is_order_shared = True
        return self.order

    @property
    def scalar(self) -> bytes | None:
        """The canonical value if this location holds exactly one scalar and nothing else, otherwise None."""
        if len(self.facts) == 1 and not self.keys and not self.elements:
            for fact in self.facts.values():
                return fact.data if fact.kind is Kind.REGISTER else None
        return None

    def all_facts(self) -> Iterator[tuple[Dot, Fact]]:
        """The facts here and below, visible or not."""
        yield from self.facts.items()
        for child in (*self.keys.values(), *self.elements.values()):
            if isinstance(child, tuple):
                yield child
            else:
                yield from child.all_facts()

    def child(self, step: Step) -> Node | None:
        """Returns the child at a step, or None. A leaf is first converted to a `Node` in place."""
        found = self.has(step)
        if not isinstance(found, tuple):
            return found
        dot, fact = found
        node = Node()
        node.facts = {dot: fact}
        node.weight = 1
        self.attach(step, node)
        return node

    def has(self, step: Step) -> Node | Leaf | None:
        """Returns the child at a step without converting a leaf, or None if there is no child."""
        return self.keys.get(step) if isinstance(step, str) else self.elements.get(step)

    # --- tree maintenance

    def attach(self, step: Step, child: Node | Leaf) -> None:
        """Adds or replaces the child at a step."""
        if isinstance(step, str):
            if self.keys is _NO_KEYS:
                self.keys = {}
            self.keys[step] = child
        else:
            if self.elements is _NO_ELEMENTS:
                self.elements = {}
            self.elements[step] = child

    def detach(self, step: Step) -> None:
        """Removes the child at a step."""
        if isinstance(step, str):
            del self.keys[step]
        else:
            del self.elements[step]

    def show(self, uid: Uid, place: bytes) -> None:
        """Inserts an element into the cached list order, if that was built."""
        if self._order is None:
            return
        order = self._own_order()
        if order and order[-1] < (place, uid):
            order.append((place, uid))
        else:
            insort(order, (place, uid))

    def hide(self, uid: Uid, place: bytes) -> None:
        """Removes an element from the cached list order, if that was built."""
        if self._order is not None:
            order = self._own_order()
            del order[bisect_left(order, (place, uid))]

    def _own_order(self) -> Order:
        assert self._order is not None
        if self._is_order_shared:
            self._order, self._is_order_shared = self._order.copy(), False
        return self._order


_ENTERED_MAX: Final = 1024
_ENTERED_SHIFT: Final = 3
"""If one change adds or removes more facts than `_ENTERED_MAX` and than an eighth of the document, the tree is rebuilt
on its next use. That is cheaper than updating it fact by fact, and defers the work."""

# Empty dicts shared by all nodes, which saves 200 bytes per node. `attach` and `_enter` replace them before writing.
_NO_FACTS: Final[dict[Dot, Fact]] = {}
_NO_KEYS: Final[dict[str, Node | Leaf]] = {}
_NO_ELEMENTS: Final[dict[Uid, Node | Leaf]] = {}


def weight_of(place: Node | Leaf) -> int:
    """Returns the number of facts at and below a location, excluding moves."""
    return 1 if isinstance(place, tuple) else place.weight


def scalar_of(place: Node | Leaf) -> bytes | None:
    """Returns the canonical value if a location holds exactly one scalar and nothing else, otherwise None."""
    if isinstance(place, tuple):
        fact = place[1]
        return fact.data if fact.kind is Kind.REGISTER else None
    return place.scalar


class Facts:
    """DotFun⟨Fact⟩: a document, or a delta of one.

    Attributes:
        facts: maps each dot to its fact. Only methods may change it, because the tree must stay in sync.
    """

    __slots__ = ("_root", "facts")
    __hash__ = None  # type: ignore[assignment]  # it is mutable

    def __init__(self, facts: dict[Dot, Fact] | None = None) -> None:
        self.facts: dict[Dot, Fact] = {} if facts is None else facts
        self._root: Node | None = None

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Facts):
            return NotImplemented
        return self.facts == other.facts

    def __repr__(self) -> str:
        return f"Facts({self.facts!r})"

    @property
    def root(self) -> Node:
        """The root of the tree. It is built on first use, in O(document), and `absorb` keeps it up to date."""
        root = self._root
        if root is None:
            root = Node()
            _enter_all(root, self.facts)
            self._root = root
        return root

    @property
    def has_tree(self) -> bool:
        """Whether the tree is already built, so that `root` is cheap."""
        return self._root is not None

    def absorb(self, context: CausalContext, delta: Delta[Facts]) -> list[Fact]:
        """Join a delta into this document in place.

        Returns:
            The facts that were removed or added.
        Complexity: O(facts of the document or dots of the delta's context, whichever are fewer), times the depth.
        """
        require_same_table(context, delta.context)
        theirs = delta.store.facts
        if not theirs and 0 < len(self.facts) <= len(delta.context) and spans(delta.context, self.facts):
            changed = list(self.facts.values())
            self.facts, self._root = {}, None
            return changed
        gone = [dot for dot in dots_in_context(self.facts, delta.context) if dot not in theirs] if self.facts else []
        if max(len(gone), len(theirs)) > max(_ENTERED_MAX, len(self.facts) >> _ENTERED_SHIFT):
            self._root = None
        changed = [self._discard(dot) for dot in gone]
        if are_unseen(context, theirs):
            news: Mapping[Dot, Fact] = theirs
        else:
            news = {dot: fact for dot, fact in theirs.items() if self._is_news(context, dot, fact)}
            changed += [self._discard(dot) for dot in news if dot in self.facts]
        self.facts.update(news)
        if self._root is not None:
            _enter_all(self._root, news)
        changed.extend(news.values())
        return changed

    def replace(self, old: Iterable[Dot], new: Mapping[Dot, Fact]) -> None:
        """Removes some live facts and adds others, without a join."""
        for dot in old:
            self._discard(dot)
        self.facts.update(new)
        if self._root is not None:
            _enter_all(self._root, new)

    def replace_leaf(self, parent: Node, key: str, leaf: Leaf) -> bool:
        """A fast `replace` for a key that has a leaf, which changes no weight. Returns False if it has none."""
        old = parent.keys.get(key)
        if not isinstance(old, tuple):
            return False
        old_dot, _ = old
        dot, fact = leaf
        del self.facts[old_dot]
        self.facts[dot] = fact
        parent.keys[key] = leaf
        return True

    def _is_news(self, context: CausalContext, dot: Dot, fact: Fact) -> bool:
        ours = self.facts.get(dot)
        return dot not in context if ours is None else ours != fact and ours < fact

    def _discard(self, dot: Dot) -> Fact:
        fact = self.facts.pop(dot)
        if self._root is not None:
            _withdraw(self._root, dot, fact)
        return fact


def plain(place: Node | Leaf) -> values.PlainValue:
    """Returns the value at a location: the object if there is one, else the list, else the latest scalar."""
    if isinstance(place, tuple):
        fact = place[1]
        if fact.kind is not Kind.REGISTER:
            return {} if fact.kind is Kind.OBJECT else ()
        return values.decode(fact.data)
    if place.is_object:
        shown = [key for key, child in place.keys.items() if weight_of(child)]
        keys = [key for _, key in sorted(zip(values.encode_all(shown), shown, strict=True))]
        return dict(zip(keys, _plain_all([place.keys[key] for key in with_pauses(keys)]), strict=True))
    if place.is_list:
        return tuple(_plain_all([place.elements[uid] for _, uid in with_pauses(place.order)]))
    return values.decode(place.writes[-1][2])


def _plain_all(places: Sequence[Node | Leaf]) -> Sequence[values.PlainValue]:
    """Returns the values at several locations. All scalars are decoded in one pass."""
    scalars = [scalar_of(place) for place in with_pauses(places)]
    found = [scalar for scalar in scalars if scalar is not None]
    decoded = values.decode_all(found)
    if len(found) == len(places):
        return decoded
    following = iter(decoded)
    return [plain(place) if scalar is None else next(following) for place, scalar in zip(places, scalars, strict=True)]


def _enter_all(root: Node, facts: Mapping[Dot, Fact]) -> None:
    """Add many facts to a tree.

    Consecutive facts usually have the same parent, such as the elements of a new list, so the path to that parent is
    walked only once.
    """
    above: Path = ()
    trail = [root]
    # The children of the current parent, `trail[-1]`. They stay empty while the parent is invisible, which disables the
    # fast path.
    keys: dict[str, Node | Leaf] = _NO_KEYS
    elements: dict[Uid, Node | Leaf] = _NO_ELEMENTS
    added = 0
    for leaf in with_pauses(facts.items()):
        path = leaf[1][0]
        if path[:-1] == above and leaf[1][1] is not Kind.PLACE:
            step = path[-1]
            if isinstance(step, str):
                if keys and step not in keys:
                    keys[step] = leaf
                    added += 1
                    continue
            elif elements and step not in elements:
                elements[step] = leaf
                added += 1
                trail[-1].show(step, step[0])
                continue
        _weigh(trail, added)
        trail = _enter(root, *leaf)
        above, added = path[:-1], 0
        is_seen = trail[-1].weight > 0
        keys, elements = (trail[-1].keys, trail[-1].elements) if is_seen else (_NO_KEYS, _NO_ELEMENTS)
    _weigh(trail, added)


def _weigh(trail: list[Node], added: int) -> None:
    for place in trail:
        place.weight += added


def _enter(root: Node, dot: Dot, fact: Fact) -> list[Node]:
    """Adds a fact to a tree, and returns the nodes from the root to the parent of the fact's location."""
    path = fact.path
    with_place = fact.kind is Kind.PLACE
    if path and not with_place:
        above = _trail(root, path[:-1])
        if above[-1].has(path[-1]) is None:
            above[-1].attach(path[-1], (dot, fact))
            _weigh(above, 1)
            for depth in range(len(path) - 1):
                if above[depth + 1].weight == 1:
                    _show(above, path, depth)
            step = path[-1]
            if not isinstance(step, str):
                above[-1].show(step, step.position)
            return above
    trail = _trail(root, path)
    node = trail[-1]
    if with_place and node.weight:
        _hide(trail, path, len(path) - 1)
    if node.facts is _NO_FACTS:
        node.facts = {}
    node.facts[dot] = fact
    if with_place:
        if node.weight:
            _show(trail, path, len(path) - 1)
        return trail[:-1]
    _weigh(trail, 1)
    for depth in range(len(path)):
        if trail[depth + 1].weight == 1:
            _show(trail, path, depth)
    return trail[:-1]


def _withdraw(root: Node, dot: Dot, fact: Fact) -> None:
    """Removes a fact from a tree, and prunes the nodes that become empty."""
    trail = _trail(root, fact.path)
    node = trail[-1]
    with_place = fact.kind is Kind.PLACE
    for depth in range(len(fact.path)) if not with_place else [len(fact.path) - 1]:
        weight = trail[depth + 1].weight
        if weight == 1 or (with_place and weight):
            _hide(trail, fact.path, depth)
    del node.facts[dot]
    if with_place and node.weight:
        _show(trail, fact.path, len(fact.path) - 1)
    if not with_place:
        for place in trail:
            place.weight -= 1
    for depth in reversed(range(len(fact.path))):
        child = trail[depth + 1]
        if child.facts or child.keys or child.elements:
            break
        trail[depth].detach(fact.path[depth])


def _trail(root: Node, path: Path) -> list[Node]:
    """Returns the nodes along a path, starting with the root. Missing nodes are created."""
    trail = [root]
    for step in path:
        child = trail[-1].child(step)
        if child is None:
            child = Node()
            trail[-1].attach(step, child)
        trail.append(child)
    return trail


def _show(trail: list[Node], path: Path, depth: int) -> None:
    step = path[depth]
    if isinstance(step, Uid):
        trail[depth].show(step, trail[depth + 1].place_of(step))


def _hide(trail: list[Node], path: Path, depth: int) -> None:
    step = path[depth]
    if isinstance(step, Uid):
        trail[depth].hide(step, trail[depth + 1].place_of(step))

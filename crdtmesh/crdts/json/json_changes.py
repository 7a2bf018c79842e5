"""Translates the changed parts of a document into edits of a reader's copy, which addresses list elements by index.

The indices in the copy come from `ListOrders`, which remembers the order that the copy's large lists have. An element
that has not changed keeps its position, so each changed element is found by bisection, in that order and in today's.
"""

from bisect import bisect_left
from collections.abc import Iterable
from typing import Any, Final, NamedTuple, TypeAlias

from crdtmesh.crdts.json.json_parts import path_in
from crdtmesh.crdts.json.json_tree import Facts, Leaf, Node, Order, Path, Step, Uid

LISTS_MAX: Final = 32
"""The limit of the lists whose order is remembered for one reader. Each is looked up after every turn."""

_LIST_FACTS_MIN: Final = 32
"""A list with fewer facts is sent whole, which costs about as much as remembering its order."""

_ELEMENTS_MAX: Final = 1_024
"""A list with more changed elements is sent whole, because each splice may move all later elements of the copy."""

# The changed parts below a location, by their next step. The value is another such dict, or None for a whole part.
_Changed: TypeAlias = dict[Step, Any]


class Splice(NamedTuple):
    """Replaces `removed_count` elements from `start` on by the `inserted` elements."""

    start: int
    removed_count: int
    inserted: list[Uid]


class Edit(NamedTuple):
    """A change of one object or list. Edits are applied in order.

    Attributes:
        path: its location in the store.
        steps: the same location in the copy, with indices in place of element identities.
        keys: the keys of an object that must be replaced or removed.
        splices: the changes of a list, to be applied in order.
    """

    path: Path
    steps: tuple[str | int, ...]
    keys: list[str]
    splices: list[Splice]


class ListOrders:
    """The order of some lists in a reader's copy. A list is remembered from the first time that it is asked for."""

    __slots__ = ("_orders",)

    def __init__(self) -> None:
        # The least recently used list is first. None means that the order is yet to be recorded.
        self._orders: dict[Path, Order | None] = {}

    def of(self, path: Path) -> Order | None:
        """Returns the order of a list in the copy, or None if it is unknown."""
        order = self._orders[path] = self._orders.pop(path, None)
        if len(self._orders) > LISTS_MAX:
            # The lists around this one stay, because it is reached through them. They are fewer than the limit.
            del self._orders[next(other for other in self._orders if other != path[: len(other)])]
        return order

    def record(self, store: Facts) -> None:
        """Records that the copy now shows this store. Complexity: O(remembered lists x depth)."""
        for path in list(self._orders):
            node = _visible_list(store, path)
            if node is None:
                del self._orders[path]
            else:
                self._orders[path] = node.frozen_order()


def _visible_list(store: Facts, path: Path) -> Node | None:
    node = store.root
    for step in path:
        child = node.has(step)
        if not isinstance(child, Node) or not child.weight or node.is_object != isinstance(step, str):
            return None
        node = child
    return node if node.is_list and not node.is_object else None


def edits_of(store: Facts, names: Iterable[bytes], orders: ListOrders) -> list[Edit]:
    """Returns the edits that bring a copy up to date, if it differs from the store only in the named parts."""
    planner = _Planner(orders)
    planner.add_object(store.root, _as_tree(names), Edit((), (), [], []))
    return [edit for edit in planner.edits if edit.keys or edit.splices]


def _as_tree(names: Iterable[bytes]) -> _Changed:
    root: _Changed = {}
    for name in names:
        path = path_in(name)
        below: _Changed | None = root
        for step in path[:-1]:
            below = None if below is None else below.setdefault(step, {})
        if below is not None:
            below[path[-1]] = None
    return root


class _Planner:
    """Collects edits, each container before those within it."""

    def __init__(self, orders: ListOrders) -> None:
        self._orders = orders
        self.edits: list[Edit] = []

    def add_object(self, node: Node, changed: _Changed, edit: Edit) -> None:
        """Completes the empty edit of an object, and adds it with the edits within the object."""
        self.edits.append(edit)
        for step, below in changed.items():
            assert isinstance(step, str)
            if not self._add_within(node.has(step), below, (*edit.path, step), (*edit.steps, step)):
                edit.keys.append(step)

    def _add_within(
        self, place: Node | Leaf | None, changed: _Changed | None, path: Path, steps: tuple[str | int, ...]
    ) -> bool:
        """Adds the edits within a location. Returns False, and adds nothing, if it must be replaced as a whole.

        That is so if a changed part belongs to a shape that is not visible, because the copy may show that shape.
        """
        if changed is None or not isinstance(place, Node):
            return False
        key_count = sum([isinstance(step, str) for step in changed])
        if place.is_object:
            if key_count == len(changed):
                self.add_object(place, changed, Edit(path, steps, [], []))
            return key_count == len(changed)
        if key_count or not place.is_list or place.weight < _LIST_FACTS_MIN:
            return False
        old = self._orders.of(path)
        if old is None or len(changed) > _ELEMENTS_MAX:
            return False
        self._add_list(place, changed, old, Edit(path, steps, [], []))
        return True

    def _add_list(self, node: Node, changed: _Changed, old: Order, edit: Edit) -> None:
        self.edits.append(edit)
        new = node.order
        removed: list[int] = []
        inserted: list[int] = []
        not_found: set[Uid] = set()
        for uid, below in changed.items():
            assert not isinstance(uid, str)
            child = node.has(uid)
            position = child.place_of(uid) if isinstance(child, Node) else uid.position
            old_index, new_index = _index_in(old, position, uid), _index_in(new, position, uid)
            if old_index is None:
                not_found.add(uid)
            elif new_index is not None and self._add_within(child, below, (*edit.path, uid), (*edit.steps, new_index)):
                continue
            else:
                removed.append(old_index)
            if new_index is not None:
                inserted.append(new_index)
        if len(old) - len(removed) + len(inserted) != len(new):  # the copy has some of them at other positions
            removed += [index for index, (_, uid) in enumerate(old) if uid in not_found]
        edit.splices.extend(_splices(sorted(removed), sorted(inserted), new))


def _index_in(order: Order, position: bytes, uid: Uid) -> int | None:
    index = bisect_left(order, (position, uid))
    return index if index < len(order) and order[index] == (position, uid) else None


def _splices(removed: list[int], inserted: list[int], new: Order) -> list[Splice]:
    """Groups adjacent changes. `removed` has indices of the old list, and `inserted` of the new one; both ascend."""
    splices: list[Splice] = []
    removals = insertions = 0  # how many of each the splices cover
    while removals < len(removed) or insertions < len(inserted):
        shift = insertions - removals
        start = inserted[insertions] if insertions < len(inserted) else len(new)
        if removals < len(removed):
            start = min(start, removed[removals] + shift)
        removed_count = 0
        while removals < len(removed) and removed[removals] + shift == start + removed_count:
            removed_count += 1
            removals += 1
        uids: list[Uid] = []
        while insertions < len(inserted) and inserted[insertions] == start + len(uids):
            uids.append(new[inserted[insertions]][1])
            insertions += 1
        splices.append(Splice(start, removed_count, uids))
    return splices

"""The parts of a JSON document: the keys of its objects, at any depth outside of lists.

A part's name consists of the keys that lead to it. A list is a single part, because readers address its
elements by index, and one insert changes the indices of all later elements.
"""

from collections.abc import Collection, Iterable
from typing import Final, TypeAlias

from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.json.json_tree import Fact, Facts, Leaf, Node

Keys: TypeAlias = tuple[str, ...]

_SEPARATOR: Final = b"\xff"  # occurs in no UTF-8 text

_NAMED_FACTS_MAX: Final = 1_024
"""A change of more facts is reported as `WHOLE`, because naming its parts would slow down bulk loads and repairs."""


def touched_by(facts: Collection[Fact]) -> Touched:
    """Returns the names of the parts that hold these facts."""
    if len(facts) > _NAMED_FACTS_MAX:
        return WHOLE
    paths = {leading_keys(fact.path) for fact in facts}
    if () in paths:
        return WHOLE
    return [name_of(keys) for keys in _outermost(paths)]


def leading_keys(path: Iterable[object]) -> Keys:
    """Returns the steps of a path before its first list element."""
    keys: list[str] = []
    for step in path:
        if not isinstance(step, str):
            break
        keys.append(step)
    return tuple(keys)


def name_of(keys: Keys) -> bytes:
    """Returns the name of the part that one or more keys lead to."""
    return _SEPARATOR.join([key.encode() for key in keys])


def keys_in(name: bytes) -> Keys:
    """Returns the keys that lead to a named part."""
    return tuple([key.decode() for key in name.split(_SEPARATOR)])


def place_at(store: Facts, keys: Keys) -> Node | Leaf | None:
    """Returns the location that these keys lead to, visible or not, or None if it has no facts."""
    place: Node | Leaf | None = store.root
    for key in keys:
        if not isinstance(place, Node):
            return None
        place = place.keys.get(key)
    return place


def facts_of(store: Facts, names: Iterable[bytes]) -> dict[Dot, Fact]:
    """Returns the facts of the named parts."""
    facts: dict[Dot, Fact] = {}
    for name in names:
        place = place_at(store, keys_in(name))
        if isinstance(place, Node):
            facts.update(place.all_facts())
        elif place is not None:
            dot, fact = place
            facts[dot] = fact
    return facts


def replace_part(store: Facts, source: Facts, name: bytes) -> None:
    """Gives a part the facts that it has in `source`."""
    keys = keys_in(name)
    parent, place = place_at(store, keys[:-1]), place_at(source, keys)
    if isinstance(parent, Node) and isinstance(place, tuple) and store.replace_leaf(parent, keys[-1], place):
        return
    old, new = facts_of(store, [name]), facts_of(source, [name])
    store.replace([dot for dot in old if dot not in new], {dot: fact for dot, fact in new.items() if dot not in old})


def visible_paths(store: Facts, names: Iterable[bytes]) -> list[Keys]:
    """Returns the paths that a reader must read again after these parts have changed. No path contains another.

    Removing an object's last key can remove the object too, or uncover a concurrent list or scalar. A path therefore
    ends at its first step that is not an object now.
    """
    return _outermost({_within_objects(store.root, keys_in(name)) for name in names})


def _within_objects(root: Node, keys: Keys) -> Keys:
    node = root
    for depth, key in enumerate(keys[:-1]):
        child = node.keys.get(key)
        if not isinstance(child, Node) or not child.is_object:
            return keys[: depth + 1]
        node = child
    return keys


def _outermost(paths: set[Keys]) -> list[Keys]:
    """Returns the paths that are not below another one, sorted."""
    kept: list[Keys] = []
    for path in sorted(paths):
        if not kept or path[: len(kept[-1])] != kept[-1]:
            kept.append(path)
    return kept

"""Keeps the nested fields of a row that its writer does not declare, because they belong to another release.

A writer lists its nested fields in `known`, as the paths of `common.field_paths`: the items of a list add no step, and
the values of a map add `*`. A path that ends with an empty step names a field that a current object may lack.

An object that lacks any other field of the write has an earlier form, which the writer's upcaster has converted. Its
other fields are stale, so it is replaced whole. So is an object that the writer reads as the map of a union. For that
map, a last step such as `*text` names each kind of value that it takes.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, TypeAlias

from crdtmesh.crdts.errors import InvalidOperation, shorten

STEP: Final = "\x1f"
"""Separates the names in a path."""

ANY_KEY: Final = "*"
"""Stands for each key of a map, and for the further fields of a class that takes any."""

VALUE_KINDS: Final[Mapping[type, str]] = {
    str: "*text",
    bytes: "*bytes",
    int: "*integer",
    float: "*float",
    bool: "*boolean",
    type(None): "*null",
    tuple: "*list",
    dict: "*object",
}
"""For each type of stored value, the step which says that a union has a map with such values."""

_OPTIONAL: Final = ""
_NO_FIELDS: Final = frozenset([_OPTIONAL, *VALUE_KINDS.values()])

# How many different sets of fields are compared with each stored item of a list. Each member of a union has its own.
_FORMS_MAX: Final = 32

# Paths as a tree: each name leads to the names below it.
_Tree: TypeAlias = dict[str, Any]


def with_undeclared(fields: dict[str, Any], row: Mapping[str, Any], known: frozenset[str]) -> dict[str, Any]:
    """Returns the fields of a write, with the stored fields that their nested objects do not declare.

    Raises:
        InvalidOperation: the write changes a list whose items have such fields. No item can be matched without a guess.
    """
    nested = [name for name in fields if isinstance(row.get(name), dict | tuple)]
    if not nested:
        return fields
    tree = _tree(known)
    below = {name: tree.get(name if name in tree or name in known else ANY_KEY) for name in nested}
    return fields | {name: _merged(name, row[name], fields[name], paths) for name, paths in below.items() if paths}


def is_equal(stored: Any, given: Any) -> bool:
    """Compares values as JSON does, where 3 equals 3.0. JavaScript cannot write the second, and Go reads the first."""
    if isinstance(stored, Mapping) and isinstance(given, Mapping):
        return stored.keys() == given.keys() and all(is_equal(stored[name], given[name]) for name in stored)
    if isinstance(stored, tuple) and isinstance(given, list | tuple):
        return len(stored) == len(given) and all(map(is_equal, stored, given))
    return bool(stored == given) and isinstance(stored, bool) == isinstance(given, bool)


def _tree(paths: Iterable[str]) -> _Tree:
    root: _Tree = {}
    for path in paths:
        if STEP in path:
            below = root
            for name in path.split(STEP):
                below = below.setdefault(name, {})
    return root


def _merged(path: str, old: Any, new: Any, tree: _Tree) -> Any:
    if isinstance(old, tuple) and isinstance(new, list | tuple) and new:
        declared = _Projection(tree, [new]).of(old)
        if declared == old:
            return new
        if is_equal(declared, new):  # it is written only because its object has changed elsewhere
            return old
        raise InvalidOperation(
            f"the items of the list {shorten(path)} have fields that this class lacks, and the write would erase them; "
            "declare them, or list their paths in dropped"
        )
    if not (isinstance(old, dict) and isinstance(new, Mapping)):
        return new
    merged = dict(new)
    is_current = _is_current(old, new, tree)
    for name, stored in old.items():
        if name in new and (below := _below(tree, name)):
            merged[name] = _merged(f"{path}.{name}", stored, new[name], below)
        elif is_current and name not in new and name not in tree:
            merged[name] = stored
    return merged


class _Projection:
    """Removes the undeclared fields from the stored values at one path. `written` has the write's values there."""

    def __init__(self, tree: _Tree, written: list[Any]) -> None:
        self._tree = tree
        self._objects = _objects_in(written)
        forms = list(dict.fromkeys([frozenset(each) for each in self._objects]))
        self._forms = [frozenset(tree), *forms[:_FORMS_MAX]]
        self._written_names = frozenset([name for form in forms for name in form])  # such as computed fields
        self._below: dict[str, _Projection] = {}

    def of(self, old: Any) -> Any:
        if isinstance(old, tuple):
            return tuple([self.of(item) for item in old])
        if not isinstance(old, dict):
            return old
        tree = self._tree
        names = [name for name in old if name in tree or name in self._written_names]
        if len(names) < len(old) and not any(_is_current(old, form, tree) for form in self._forms):
            names = list(old)
        return {name: self._inner(name).of(old[name]) if _below(tree, name) else old[name] for name in names}

    def _inner(self, name: str) -> _Projection:
        step = name if name in self._tree else ANY_KEY
        if step not in self._below:
            written = [item for each in self._objects for key, item in each.items() if step in (key, ANY_KEY)]
            self._below[step] = _Projection(self._tree[step], written)
        return self._below[step]


def _objects_in(items: Iterable[Any]) -> list[Mapping[str, Any]]:
    found: list[Mapping[str, Any]] = []
    for item in items:
        if isinstance(item, Mapping):
            found.append(item)
        elif isinstance(item, list | tuple):
            found += _objects_in(item)
    return found


def _below(tree: _Tree, name: str) -> _Tree | None:
    """Returns the paths below a field, or below each value of a map."""
    below: _Tree | None = tree.get(name, tree.get(ANY_KEY))
    return below if below and (len(below) > 1 or _OPTIONAL not in below) else None


def _is_current(old: Mapping[str, Any], written: Iterable[str], tree: _Tree) -> bool:
    """Whether a stored object is a record of the class that has the `written` fields, and not an earlier form of it."""
    if ANY_KEY in tree or (old and all(VALUE_KINDS.get(type(value)) in tree for value in old.values())):
        return False
    names = [name for name in written if name not in _NO_FIELDS]
    declared = [name for name in names if name in tree]
    may_be_empty = not names and any(_OPTIONAL in below for below in tree.values())
    if not (declared or may_be_empty):  # a union has another kind of object here
        return False
    return all(name in old or _OPTIONAL in tree[name] for name in declared)

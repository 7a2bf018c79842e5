"""Decides which record of the state before a turn each record of the new state is, so that unknown fields follow it.

The evidence is used in this order:

1. It is the same Python object, wherever the handler has put it.
2. It is in the same field, or under the same map key, of the same parent.
3. It is in the same list, and has the same content or the same *key*: its `id`, or else its first string field.
4. It is anywhere else, and has the same content or `id`.

Records with different ids never match. Without an id, a changed record must also look like an edited copy, because it
may be an unrelated replacement. An earlier record without a match was removed, unless a new record resembles it. The
turn is then refused. The Go and TypeScript SDKs use similar evidence.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable
from typing import Any

from crdtmesh.sdk.values.advice import warn_once
from crdtmesh.sdk.values.objects import NestedObject, path_text


class Unplaceable(ValueError):
    """It is unclear to which record of the new state an unknown field belongs. The message is the field's path."""


def origins(before: NestedObject, after: NestedObject) -> dict[NestedObject, NestedObject]:
    """Returns the earlier record for each record of `after` that has one.

    Raises:
        Unplaceable: an unknown field might be lost, or be given to the wrong record.
    """
    return _Matching(before, after).run()


def is_edited_copy(old: dict[str, Any], new: dict[str, Any], *, has_moved: bool) -> bool:
    """Whether the fields of a new object show that it is an edited copy of an earlier one, and not a replacement.

    It must keep the first string. Of the other scalars that were not empty, it may change one. It may change more if
    it keeps its place and some value. From the third change on, that value must not be the first string, which may be a
    currency or a status. A stricter rule would refuse ordinary edits, such as a new count and price of a line.
    """
    key = next((name for name, item in old.items() if type(item) is str), None)
    if key is not None and old[key] and old[key] != new.get(key):
        return False
    scalars = {name for name, item in old.items() if item and isinstance(item, str | int | float)}
    unchanged = {name for name in scalars if old[name] == new.get(name)}
    changed = len(scalars - unchanged)
    return changed <= 1 or (bool(unchanged if changed == 2 else unchanged - {key}) and not has_moved)


def warn_of_guess(class_name: str) -> None:
    """Warns that an object without an id has inherited unknown fields, because it resembles an earlier one."""
    warn_once(
        f"a new {class_name} was taken for an edited copy of an earlier one, and got the fields that only another "
        f"release declares; give {class_name} an id field, or change it in place"
    )


class _Matching:
    def __init__(self, before: NestedObject, after: NestedObject) -> None:
        self._olds = list(before.descendants())
        self._news = list(after.descendants())
        objects = {id(old.value): old for old in self._olds}
        self._origins = {after: before} | {
            new: objects[id(new.value)] for new in self._news if id(new.value) in objects
        }
        self._matched = set(self._origins.values())
        self._guessed: list[NestedObject] = []
        self._parents = {child: each for each in (before, after, *self._olds, *self._news) for child in each.children}

    def run(self) -> dict[NestedObject, NestedObject]:
        for new, old in list(self._origins.items()):
            self._pair(old, new)
        for evidence in (_content, _id):
            for olds, news in self._leftovers():
                self._match_moved(olds, news, evidence)
        self._check_removals()
        self._check_copies()
        for old in self._guessed:
            warn_of_guess(old.kind.__name__)
        return self._origins

    def _free(self, records: Iterable[NestedObject]) -> list[NestedObject]:
        return [each for each in records if each not in self._origins and each not in self._matched]

    def _pair(self, old: NestedObject, new: NestedObject) -> None:
        """Records a match, and matches the children of the two records."""
        self._origins[new] = old
        self._matched.add(old)
        slots = _grouped(old.children, _slot)
        for slot, news in _grouped(new.children, _slot).items():
            olds = slots[slot]
            if not (self._free(olds) and self._free(news)):
                continue
            if any(isinstance(step, int) for step in news[0].path):
                self._match_list(olds, news)
            elif not news[0].full_path:
                self._pair(olds[0], news[0])
            else:
                self._pair_if_copy(olds[0], news[0])

    def _match_list(self, olds: list[NestedObject], news: list[NestedObject]) -> None:
        equal = _grouped(self._free(olds), _content)
        for content, group in _grouped(self._free(news), _content).items():
            self._match_equal(equal[content], group)
        keyed = _grouped(olds, _key)
        for key, group in _grouped(news, _key).items():
            match self._free(keyed[key]), self._free(group):
                case [old], [new] if old.path == new.path or len(group) == len(keyed[key]) == 1:
                    self._pair_if_copy(old, new)

    def _pair_if_copy(self, old: NestedObject, new: NestedObject) -> None:
        """Matches another object in the place of `old`, or with its key, unless it seems to be a replacement."""
        if _id(old) is not None:
            if _id(old) == _id(new):
                self._pair(old, new)
            return
        unknown = [item for each in self._free([old, *old.descendants()]) for item in each.unknown.values()]
        # Empty fields say nothing about their record. A release that has added a field without using it leaves them.
        if not any(unknown) or is_edited_copy(old.fields, new.fields, has_moved=old.path != new.path):
            if unknown and old.fields != new.fields:
                self._guessed.append(old)
            self._pair(old, new)

    def _match_equal(self, olds: list[NestedObject], news: list[NestedObject]) -> None:
        """Matches records that this release cannot tell apart."""
        places = {new.full_path: new for new in news}
        if all(old.full_path in places for old in olds):
            news = [places[old.full_path] for old in olds]
        elif any(old.all_unknown != olds[0].all_unknown for old in olds):
            raise _unplaceable(next(old for old in olds if old.all_unknown))
        else:
            taken = {old.full_path for old in olds}
            olds = sorted(olds, key=lambda old: old.full_path not in places)
            news = sorted(news, key=lambda new: new.full_path not in taken)
        for old, new in zip(olds, news, strict=False):
            self._pair(old, new)

    def _leftovers(self) -> list[tuple[list[NestedObject], list[NestedObject]]]:
        """Returns the groups of unmatched old and new records between which a record may have moved.

        A part of a removed record is not compared with a part of an added one: two orders may well have an equal line.
        """
        olds, news = self._free(self._olds), self._free(self._news)
        outer_olds = [old for old in olds if self._parents[old] in self._matched]
        outer_news = [new for new in news if self._parents[new] in self._origins]
        return [(outer_olds, news), (olds, outer_news)]

    def _match_moved(
        self, olds: list[NestedObject], news: list[NestedObject], evidence: Callable[[NestedObject], Hashable]
    ) -> None:
        candidates = _grouped(olds, evidence)
        for shared, group in _grouped(news, evidence).items():
            if shared is not None and (free := self._free(group)):
                self._match_equal(self._free(candidates[shared]), free)

    def _check_removals(self) -> None:
        """Refuses if a new record has the place, the key or a distinctive value of a record that seems removed."""
        if not self._free(self._olds):
            return
        counts = Counter(value for old in self._olds for value in _values(old))
        for olds, news in self._leftovers():
            traits = set()
            for new in news:
                traits |= {(self._origins.get(self._parents[new]), new.path), _key(new), *_values(new)}
            for old in olds:
                distinctive = [value for value in _values(old) if counts[value] == 1]
                is_similar = not traits.isdisjoint([(self._parents[old], old.path), _key(old), *distinctive])
                if old.all_unknown and _id(old) is None and is_similar:
                    raise _unplaceable(old)

    def _check_copies(self) -> None:
        """Refuses if a record seems edited in its place, while a copy of its earlier content has appeared elsewhere."""
        edited = [new for new, old in self._origins.items() if new.value is not old.value and new.fields != old.fields]
        appeared = _grouped((*edited, *self._free(self._news)), _content)
        for old in (self._origins[new] for new in edited):
            if not old.all_unknown:
                continue
            for copy in appeared.pop(_content(old), ()):
                if copy not in self._origins or self._origins[copy].all_unknown != old.all_unknown:
                    raise _unplaceable(old)


def _unplaceable(record: NestedObject) -> Unplaceable:
    return Unplaceable(path_text((*record.full_path, *next(iter(record.all_unknown)))))


def _grouped(
    records: Iterable[NestedObject], key: Callable[[NestedObject], Hashable]
) -> defaultdict[Hashable, list[NestedObject]]:
    groups = defaultdict(list)
    for record in records:
        groups[key(record)].append(record)
    return groups


def _slot(record: NestedObject) -> Hashable:
    """Returns a record's class and its place in its parent. The items of a list share one place."""
    return record.kind, *(None if isinstance(step, int) else step for step in record.path)


def _content(record: NestedObject) -> Hashable:
    return record.kind, record.content


def _id(record: NestedObject) -> Hashable:
    found = record.fields.get("id")
    return (record.kind, found) if found and isinstance(found, str | int) else None


def _key(record: NestedObject) -> Hashable:
    return _id(record) or (record.kind, next((item for item in record.fields.values() if type(item) is str), None))


def _values(record: NestedObject) -> list[tuple[Any, str, str]]:
    """Returns the class, name and value of each field that is not empty or zero."""
    return [(record.kind, name, repr(item)) for name, item in record.fields.items() if item]

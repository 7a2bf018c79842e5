"""Decides which upcasters a stored state has yet to pass, and whether a later release has migrated it.

The outermost class and each nested class with `@evolves(upcast=...)` have a version of their own. A host writes the
whole state, so all objects of one class within it have the same version.
"""

import typing
from collections.abc import Sequence
from typing import Any

from crdtmesh.common.state_versions import NestedVersion, nested_versions, state_version, versioned_url
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.stored_states.evolution import Upcaster, UpcastFailed, upcasters_of, version_names
from crdtmesh.sdk.stored_states.upcasting import NestedUpcast, is_current, upcast
from crdtmesh.sdk.values.conversions import json_value
from crdtmesh.sdk.values.type_hints import class_of, classes_named, classes_within, field_types, has_fields


class Migrations:
    """The upcasters of one state type."""

    def __init__(self, annotation: Any, name: str) -> None:
        """Takes the state's type, and the name that the upcasters of its outermost class get.

        Raises:
            DefinitionError: two nested classes have the same name and different upcasters.
        """
        outer = typing.get_origin(annotation) or annotation
        inner = classes_within(annotation)
        self._annotation = annotation
        self._name = name
        self._outer = upcasters_of(outer)
        self._nested = list(filter(upcasters_of, inner))
        fields = [field for kind in (outer, *inner) if has_fields(kind) for field in field_types(kind).items()]
        self._field_names = {field for field, _ in fields}
        self._versions: list[NestedVersion] = []
        for stored_name in sorted({version_names(kind)[0] for kind in self._nested}):
            kinds = {kind for kind in self._nested if version_names(kind)[0] == stored_name}
            upcasters, *others = map(upcasters_of, kinds)
            if any(each != upcasters for each in others):
                raise DefinitionError(f"state: two classes with upcasters are called {stored_name}; rename one")
            holders = {field for field, hint in fields if not kinds.isdisjoint(classes_named(hint))}
            self._versions.append(NestedVersion(stored_name, len(upcasters), tuple(sorted(holders))))

    @property
    def has_upcasters(self) -> bool:
        """Whether the type or a class within it has an upcaster."""
        return bool(self._outer or self._nested)

    def current_url(self, type_url: str, preserved: Sequence[NestedVersion] = ()) -> str:
        """Returns a type URL with the versions of this release, and with the given versions of other classes."""
        return versioned_url(type_url, len(self._outer), sorted([*self._versions, *preserved]))

    def preserved(self, type_url: str) -> list[NestedVersion]:
        """Returns the stored versions of the classes in fields that only another release declares."""
        return [each for each in self._foreign(type_url) if not each.is_read_by(self._field_names)]

    def check_readable(self, type_url: str) -> None:
        """Checks that this release has every upcaster that a stored state has passed.

        Raises:
            UpcastFailed: a later release has migrated the state, or a migrated class was renamed without `was=`.
        """
        versions = [(self._name, state_version(type_url), len(self._outer))]
        versions += [(kind.__name__, _version_of(kind, type_url), len(upcasters_of(kind))) for kind in self._nested]
        for name, stored, ours in versions:
            if stored > ours:
                raise UpcastFailed(
                    f"a later release has migrated the state to version {stored}, and this {name} has version {ours}"
                )
        # An upcaster of the outermost class may replace a nested class. If that class may instead have been renamed,
        # its objects would pass their upcasters twice.
        may_be_renamed = not all(_version_of(kind, type_url) for kind in self._nested)
        if state_version(type_url) < len(self._outer) and not may_be_renamed:
            return
        for each in self._foreign(type_url):
            if each.is_read_by(self._field_names):
                raise UpcastFailed(
                    f"another release has migrated each {each.name:.64} in the state to version {each.version}, and "
                    "this one has no upcaster for that class; if it is renamed, add was="
                )

    def are_pending(self, type_url: str) -> bool:
        """Whether a stored state has upcasters to pass."""
        return state_version(type_url) < len(self._outer) or bool(self._pending_nested(type_url))

    def apply(self, type_url: str, stored: Any) -> Any:
        """Returns a decoded state after the upcasters that it has not passed. They may modify `stored`.

        Raises:
            UpcastFailed: an upcaster failed.
        """
        if not self.are_pending(type_url):
            return stored
        if self._outer and not is_current(class_of(self._annotation), stored):
            stored = upcast(self._name, stored, self._outer[state_version(type_url) :])
        if pending := self._pending_nested(type_url):
            stored = NestedUpcast(pending).within(self._annotation, stored)
        return stored if hasattr(stored, "DESCRIPTOR") else json_value(stored)

    def _pending_nested(self, type_url: str) -> dict[type, tuple[Upcaster, ...]]:
        return {kind: rest for kind in self._nested if (rest := upcasters_of(kind)[_version_of(kind, type_url) :])}

    def _foreign(self, type_url: str) -> list[NestedVersion]:
        """Returns the stored versions of the classes for which this release has no upcasters."""
        ours = {name for kind in self._nested for name in version_names(kind)}
        return [each for each in nested_versions(type_url) if each.name not in ours]


def _version_of(kind: type, type_url: str) -> int:
    stored = {each.name: each.version for each in nested_versions(type_url)}
    return next((stored[name] for name in version_names(kind) if name in stored), 0)

"""Opaque states, which nodes store as uninterpreted bytes, and handlers see as a dataclass, message or dict.

This module defines their encoding (protobuf for messages, JSON for the rest) and an actor's initial state. The host's
copy of a state is in `host.opaque_copy`.
"""

from __future__ import annotations

import copy
import dataclasses
import typing
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.actors.checks import Check, Mismatch, Purpose, check_for, is_record
from crdtmesh.sdk.actors.evolution import UpcastFailed
from crdtmesh.sdk.actors.migrations import Migrations
from crdtmesh.sdk.actors.record_matching import Unplaceable
from crdtmesh.sdk.actors.records import records_in
from crdtmesh.sdk.actors.round_trip import check_round_trip
from crdtmesh.sdk.actors.type_hints import is_typed_dict
from crdtmesh.sdk.actors.unknown_fields import (
    UnknownFields,
    UnknownJsonFields,
    UnknownMessageFields,
    has_unknown_fields,
)
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import apply_notes

_UNSET: Final = object()


class StateUnreadable(ValueError):
    """A stored state doesn't fit the declared class, as after a change of that class. The turn changed nothing."""


class LoadedState(NamedTuple):
    """A stored state as this release reads it.

    Attributes:
        value: the object for the handler.
        known: the type URL and bytes of `value` before any change. Other code may encode an equal state differently.
        unknown: the stored fields that `value` lacks.
    """

    value: Any
    known: tuple[str, bytes]
    unknown: UnknownFields = UnknownFields()


def unstored_fields(annotation: Any) -> list[str]:
    """Returns the dataclass fields within a valid state type that are lost when the state is stored, as `Class.field`.

    These are the fields with `init=False`, unless their class has a `__post_init__`, which may compute them.
    """
    found, parts = [], list(typing.get_args(annotation))
    if isinstance(annotation, type) and dataclasses.is_dataclass(annotation):
        hints = typing.get_type_hints(annotation)
        for field in dataclasses.fields(annotation):
            if field.init:
                parts.append(hints[field.name])
            elif not hasattr(annotation, "__post_init__"):
                found.append(f"{annotation.__name__}.{field.name}")
    return list(dict.fromkeys(found + [name for part in parts for name in unstored_fields(part)]))


class OpaqueType:
    """A class whose objects are opaque states, or events.

    Attributes:
        annotation: the class, as it was declared.
        name: as `actors list` shows it.
        is_typed_dict: its objects are plain dicts, which do not know their class.
    """

    __slots__ = (
        "_check",
        "_check_stored",
        "_is_event",
        "_is_message",
        "_kind",
        "_migrations",
        "_type_url",
        "annotation",
        "is_typed_dict",
        "name",
    )

    def __init__(self, annotation: Any, *, is_event: bool = False) -> None:
        """Takes a dataclass, a TypedDict, a Pydantic model, a protobuf message class, `dict` or `dict[str, X]`.

        Raises:
            DefinitionError: the annotation is something else, or a field has an unsupported annotation.
        """
        kind: Any = typing.get_origin(annotation) or annotation
        is_message = isinstance(kind, type) and hasattr(kind, "DESCRIPTOR")
        if not (kind is dict or is_record(kind)):
            raise DefinitionError(
                "state: expected a replicated type such as ORSet, a dataclass, a protobuf message class or dict, "
                f"got {annotation!r:.64}"
            )
        self.is_typed_dict = is_typed_dict(kind)
        self._kind: Any = dict if self.is_typed_dict else kind
        self._is_message = is_message
        self._check: Check = check_for(annotation, Purpose.WRITTEN)
        self._check_stored: Check = check_for(annotation, Purpose.STATE)
        self.annotation = annotation
        self._is_event = is_event
        self.name: str = kind.DESCRIPTOR.full_name if is_message else kind.__name__
        type_url = f"type.googleapis.com/{self.name}" if is_message else payloads.JSON_TYPE_URL
        self._migrations = Migrations(Any if is_event else annotation, self.name)
        self._type_url = self._migrations.current_url(type_url)

    def initial(self, value: Any = _UNSET) -> tuple[str, bytes]:
        """Returns the encoded initial state: the given value, or else an object created without arguments.

        Raises:
            DefinitionError: the value has the wrong type, or the class needs arguments.
        """
        try:
            encoded = self.encode(self._kind() if value is _UNSET or value is None else value)
            if self.is_typed_dict:
                self.copy(*encoded)
        except (TypeError, ValueError) as error:
            raise DefinitionError(f"initial: expected a state of {self.name}: {error}") from None
        return encoded

    def fits(self, value: Any) -> bool:
        """Whether a value would be read back as an object of this class."""
        try:
            self.copy(*self.encode(value))
        except payloads.PayloadError:
            return False
        return True

    def encode(self, value: Any) -> tuple[str, bytes]:
        """Encodes a state as the type URL and bytes of a protobuf `Any`.

        Raises:
            PayloadError: the value is not of this type.
        """
        if not isinstance(value, self._kind):
            raise payloads.PayloadError(f"ctx.state: expected {self.name}, got {type(value).__name__}")
        if self._is_message:
            return self._type_url, value.SerializeToString(deterministic=True)
        _, data = payloads.encode(value) if self._is_event else payloads.encode_object(value)
        return self._type_url, data

    def decode(self, type_url: str, data: bytes) -> Any:
        """Like `read`, but returns only the value."""
        return self.read(type_url, data).value

    def read(self, type_url: str, data: bytes) -> LoadedState:
        """Decodes a stored state for a handler, after the migrations that it has not passed yet.

        Raises:
            StateUnreadable: the state does not fit this type, a later release has migrated it, or an upcaster failed.
        """
        try:
            if type_url == self._type_url:
                return self._loaded(payloads.decode(type_url, data), data)
            return self._migrated(type_url, data)
        except UpcastFailed as error:
            raise StateUnreadable(str(error)) from error.__cause__
        except (Mismatch, payloads.PayloadError) as error:
            is_upcast = self._migrations.are_pending(type_url)
            source = "it is the upcaster's result" if is_upcast else "it was written by another version of the code"
            raise StateUnreadable(f"the state doesn't fit {self.name}: {error}; {source}") from None

    def _migrated(self, type_url: str, data: bytes) -> LoadedState:
        self._migrations.check_readable(type_url)
        loaded = self._loaded(self._migrations.apply(type_url, payloads.decode(type_url, data)), data)
        if preserved := self._migrations.preserved(type_url):
            loaded = loaded._replace(unknown=copy.copy(loaded.unknown))
            loaded.unknown.type_url = self._migrations.current_url(self._type_url, preserved)
        return loaded

    def _loaded(self, stored: Any, data: bytes) -> LoadedState:
        value = self._check_stored(stored)
        known = self.encode(value)
        if self._is_message:
            if has_unknown_fields(value):
                return LoadedState(value, known, UnknownMessageFields(value))
        elif known[1] != data:
            records = records_in(self.annotation, value, payloads.decode(*known), stored)
            if records.all_unknown:
                return LoadedState(value, known, UnknownJsonFields(self.annotation, records))
        return LoadedState(value, known)

    def to_store(self, value: Any, encoded: tuple[str, bytes], unknown: UnknownFields) -> tuple[str, bytes]:
        """Returns what to store for a changed state: `encoded`, with the unknown fields of the state before.

        Raises:
            StateUnreadable: it is unclear where an unknown field belongs.
        """
        type_url, data = encoded
        try:
            return unknown.type_url or type_url, unknown.restore(value, data)
        except Unplaceable as path:
            raise StateUnreadable(
                f"another release has stored {path}, which {self.name} does not declare, and it is unclear where it "
                "belongs after this turn; change its object in place, or give that object an id field"
            ) from None

    def copy(self, type_url: str, data: bytes, original: Any = None) -> Any:
        """Decodes a state or event that a handler has just produced, as it would be read later.

        Raises:
            PayloadError: it cannot be read back, or would lose a part of `original`, from which it was encoded.
        """
        try:
            value = self._check(payloads.decode(type_url, data))
            check_round_trip(original, value, self.annotation)
        except Mismatch as mismatch:
            place = f"an event doesn't fit {self.name}" if self._is_event else "ctx.state"
            raise payloads.PayloadError(f"{place}: {mismatch}") from None
        if self._is_event:
            apply_notes(payloads.notes_in(type_url, data), value, allows_base=True)
        return value

"""Opaque states, which nodes store as uninterpreted bytes, and handlers see as a dataclass, message or dict.

This module defines their encoding (protobuf for messages, JSON for the rest) and an actor's initial state. The host's
copy of a state is in `host.copies.opaque_copy`.
"""

import typing
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.stored_states.evolution import UpcastFailed
from crdtmesh.sdk.stored_states.object_matching import Unplaceable
from crdtmesh.sdk.stored_states.state_reader import StateReader
from crdtmesh.sdk.stored_states.state_schema import generated_keys
from crdtmesh.sdk.stored_states.stored_fields import Selector, filter_message, filter_records
from crdtmesh.sdk.stored_states.unknown_fields import (
    UnknownFields,
    UnknownJsonFields,
    UnknownMessageFields,
)
from crdtmesh.sdk.stored_states.unstored_fields import has_unstored, lost_change
from crdtmesh.sdk.values.checks import Check, Mismatch, Purpose, check_for, is_record
from crdtmesh.sdk.values.objects import NestedObject, records_in
from crdtmesh.sdk.values.round_trip import check_round_trip, is_flat
from crdtmesh.sdk.values.type_hints import is_typed_dict
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import apply_notes
from crdtmesh.wire.new_fields import has_unknown_fields

_UNSET: Final = sentinel("_UNSET")


class StateUnreadable(ValueError):
    """A stored state doesn't fit the declared class, as after a change of that class. The turn changed nothing."""


class LoadedState(NamedTuple):
    """A stored state as this release reads it.

    Attributes:
        value: the object for the handler.
        known: the type URL and bytes of `value` before any change. Other code may encode an equal state differently.
        unknown: the stored fields that `value` lacks.
        records: the records in `value`, if it is JSON and has unknown fields.
        is_generated: reading it has made a value, such as an id, which must be stored before a caller sees it.
    """

    value: Any
    known: tuple[str, bytes]
    unknown: UnknownFields = UnknownFields()
    records: NestedObject | None = None
    is_generated: bool = False


class OpaqueType:
    """A class whose objects are opaque states, or events.

    Attributes:
        annotation: the class, as it was declared.
        name: as `actors list` shows it.
        has_unstored: it has a field that is not stored, at any depth.
        is_typed_dict: its objects are plain dicts, which do not know their class.
        reader: converts its stored values.
    """

    __slots__ = (
        "_check",
        "_is_event",
        "_is_flat",
        "_is_message",
        "_kind",
        "_type_url",
        "annotation",
        "has_unstored",
        "is_typed_dict",
        "name",
        "reader",
    )

    def __init__(self, annotation: Any, *, is_event: bool = False) -> None:
        """Takes a dataclass, a TypedDict, a Pydantic model, a protobuf message class, `dict` or `dict[str, X]`.

        Raises:
            DefinitionError: the annotation is something else, or a field has an unsupported annotation.
        """
        kind: Any = typing.get_origin(annotation) or annotation
        is_message = isinstance(kind, type) and hasattr(kind, "DESCRIPTOR")
        if not (kind in (dict, frozendict) or is_record(kind)):
            raise DefinitionError(
                "state: expected a replicated type such as ORSet, a dataclass, a protobuf message class or dict, "
                f"got {annotation!r:.64}"
            )
        self.is_typed_dict = is_typed_dict(kind)
        self._kind: Any = dict if self.is_typed_dict else kind
        self._is_message = is_message
        self._check: Check = check_for(annotation, Purpose.WRITTEN)
        self.annotation = annotation
        self.has_unstored = has_unstored(annotation)
        self._is_event = is_event
        self._is_flat = is_flat(annotation)
        self.name: str = kind.DESCRIPTOR.full_name if is_message else kind.__name__
        type_url = f"type.googleapis.com/{self.name}" if is_message else payloads.JSON_TYPE_URL
        self.reader = StateReader(annotation, self.name, type_url, has_versions=not is_event)
        self._type_url = self.reader.type_url

    def initial(self, value: Any = _UNSET) -> tuple[str, bytes]:
        """Returns the encoded initial state: the given value, or else an object created without arguments.

        That object is encoded without its generated defaults, so that each actor gets its own, and stores them.

        Raises:
            DefinitionError: the value has the wrong type, or the class needs arguments.
        """
        try:
            is_given = value is not _UNSET and value is not None
            encoded = self.encode(value) if is_given else self._default()
            if self.is_typed_dict:
                self.copy(*encoded)
        except (TypeError, ValueError) as error:
            raise DefinitionError(f"initial: expected a state of {self.name}: {error}") from None
        return encoded

    def _default(self) -> tuple[str, bytes]:
        type_url, data = self.encode(self._kind())
        first = None if self._is_message else payloads.decode(type_url, data)
        if not isinstance(first, dict):
            return type_url, data
        second, generated = payloads.decode(*self.encode(self._kind())), generated_keys(self.annotation)
        fixed = {key: item for key, item in first.items() if key not in generated and item == second.get(key)}
        return type_url, data if fixed == first else payloads.encode_object(fixed)[1]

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
            return self._loaded(type_url, data)
        except UpcastFailed as error:
            raise StateUnreadable(str(error)) from error.__cause__
        except (Mismatch, payloads.PayloadError) as error:
            is_upcast = self.reader.migrations.are_pending(type_url)
            source = "it is the upcaster's result" if is_upcast else "it was written by another version of the code"
            raise StateUnreadable(f"the state doesn't fit {self.name}: {error}; {source}") from None

    def read_record(self, stored: Any) -> LoadedState:
        """Decodes the value of a CRDT for a handler. Call it within `payloads.carrying_bytes`.

        Raises:
            StateUnreadable, PayloadError: it does not fit this type, or an upcaster failed.
        """
        try:
            _, data = payloads.encode_object(self.reader.migrated("", stored))
        except UpcastFailed as error:
            raise StateUnreadable(str(error)) from error.__cause__
        return self.read(self._type_url, data)

    def _loaded(self, type_url: str, data: bytes) -> LoadedState:
        reader = self.reader
        stored = reader.migrated(type_url, payloads.decode(type_url, data))
        value = reader.converted(stored)
        known = self.encode(value)
        if known == (type_url, data) and not self._is_message:
            return LoadedState(value, known)
        unknown, records = UnknownFields(), None
        if not self._is_message:
            records = records_in(self.annotation, value, payloads.decode(*known), stored)
            if records.all_unknown:
                unknown = UnknownJsonFields(self.annotation, records)
            else:
                records = None
        elif has_unknown_fields(value):
            unknown = UnknownMessageFields(value)
        if type_url != self._type_url and (preserved := reader.migrations.preserved(type_url)):
            unknown.type_url = reader.migrations.current_url(self._type_url, preserved)
        is_generated = known != (type_url, data) and reader.has_generated(
            value, type_url, payloads.decode(type_url, data)
        )
        return LoadedState(value, known, unknown, records, is_generated)

    def rewritten(self, loaded: LoadedState, is_dropped: Selector | None = None) -> tuple[str, bytes]:
        """Returns an unchanged state as this release stores it, without the unknown fields that `is_dropped` selects.

        They are also removed from `loaded`, which must not be used again if there were any.
        """
        if is_dropped is not None and loaded.records is not None:
            filter_records(loaded.records, is_dropped)
        type_url, data = self.to_store(loaded.value, loaded.known, loaded.unknown)
        if is_dropped is not None and self._is_message:
            data = filter_message(self._kind.DESCRIPTOR, data, is_dropped)
        # The versions of unknown classes go with the last unknown field.
        return self._type_url if data == loaded.known[1] else type_url, data

    def with_generated(self, stored: tuple[str, bytes], source: Any) -> tuple[str, bytes]:
        """Returns a stored state in which the missing fields with generated defaults have their values in `source`."""
        type_url, data = stored
        if self._is_message or not (keys := generated_keys(self.annotation)):
            return stored
        current = payloads.decode(*self.encode(source))
        _, completed = payloads.encode_object({key: current[key] for key in keys} | payloads.decode(type_url, data))
        return type_url, completed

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
                "belongs after this turn; change its object in place, or give that object an id field; if the field "
                "was removed permanently, run crdtmesh actors migrate --drop FIELD"
            ) from None

    def check_unstored(self, value: Any, earlier: Callable[[], Any], *, is_same: bool) -> None:
        """Refuses a change of a field that is not stored. See `lost_change`; `earlier` returns that argument.

        Raises:
            PayloadError: `value` has such a change.
        """
        encoded = self.encode(value)
        read = self.copy(*encoded)
        is_suspect = lost_change(value, read, read, None, is_same=is_same)  # most turns need no further copies
        if is_suspect and (lost := lost_change(value, read, self.copy(*encoded), earlier(), is_same=is_same)):
            raise payloads.PayloadError(f"ctx.state: {lost}")

    def check_unchanged(self, loaded: LoadedState, earlier: Callable[[], Any], reference: Any = None) -> Any:
        """Refuses a change in place that has left the bytes as they were, such as the key "7" beside 7.

        Args:
            loaded: the state after the turn. Its value still encodes as `loaded.known`.
            earlier: reads the stored state again.
            reference: the result of an earlier check of the same stored state, which saves decoding it.

        Returns:
            A separate copy of the state, which no handler may get. None if this type needs no check, or if the
            state can no longer be decoded.

        Raises:
            PayloadError: the value has such a change.
        """
        if self._is_message or self._is_flat:
            return None
        with suppress(Exception):  # the class's validators may raise anything
            if reference is None:
                reference = self._check(payloads.decode(*loaded.known))
            check_round_trip(loaded.value, reference, self.annotation)
            return reference
        # A default or an upcaster may have caused the difference, and a turn that only reads must not fail for that.
        with suppress(Exception):  # a validator that reads the clock may refuse a state that it has loaded
            reference = earlier()
        if reference is None:
            return None
        try:
            check_round_trip(loaded.value, reference, self.annotation)
        except Mismatch as mismatch:
            raise payloads.PayloadError(f"ctx.state: {mismatch}") from None
        return reference

    def copy(self, type_url: str, data: bytes, original: Any = None) -> Any:
        """Decodes a state or event that a handler has just produced, as it would be read later.

        Raises:
            PayloadError: it cannot be read back, or would lose a part of `original`, from which it was encoded.
        """
        try:
            value = self._check(payloads.decode(type_url, data))
            check_round_trip(original, value, self.annotation, is_input=self._is_event)
        except Mismatch as mismatch:
            place = f"an event doesn't fit {self.name}" if self._is_event else "ctx.state"
            raise payloads.PayloadError(f"{place}: {mismatch}") from None
        if self._is_event:
            apply_notes(payloads.notes_in(type_url, data), value, allows_base=True)
        return value

"""Opaque states, which nodes store as uninterpreted bytes, and handlers see as a dataclass, message or dict.

This module defines their encoding (protobuf for messages, JSON for the rest) and an actor's initial state. The host's
copy of a state is in `host.opaque_copy`.
"""

from __future__ import annotations

import dataclasses
import typing
from typing import Any, Final

from crdtmesh.sdk.actors.checks import Check, Mismatch, check_for, is_record
from crdtmesh.sdk.actors.conversions import is_typed_dict
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.wire import payloads

_UNSET: Final = object()


class StateUnreadable(ValueError):
    """A stored state doesn't fit the declared class, as after a change of that class. The turn changed nothing."""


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
    """A class whose objects are opaque states.

    Attributes:
        name: as `actors list` shows it.
        is_typed_dict: its objects are plain dicts, which do not know their class.
    """

    __slots__ = ("_check", "_is_message", "_kind", "is_typed_dict", "name")

    def __init__(self, annotation: Any) -> None:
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
        self._check: Check = check_for(annotation)
        self.name: str = kind.DESCRIPTOR.full_name if is_message else kind.__name__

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
            return f"type.googleapis.com/{self.name}", value.SerializeToString(deterministic=True)
        return payloads.encode_object(value)

    def decode(self, type_url: str, data: bytes, what: str = "the state") -> Any:
        """Decodes a stored state for a handler.

        Raises:
            StateUnreadable: the bytes do not fit this type.
        """
        try:
            return self._check(payloads.decode(type_url, data))
        except (Mismatch, payloads.PayloadError) as error:
            raise StateUnreadable(
                f"{what} doesn't fit {self.name}: {error}; it was written by another version of the code"
            ) from None

    def copy(self, type_url: str, data: bytes) -> Any:
        """Decodes a state that a handler has just produced, as the next turn would see it.

        Raises:
            PayloadError: the state cannot be read back.
        """
        try:
            return self._check(payloads.decode(type_url, data))
        except Mismatch as mismatch:
            raise payloads.PayloadError(f"ctx.state: {mismatch}") from None

"""Converts the values of a handle whose `of=` is a dataclass or a Pydantic model, or a container of them.

An object is stored as a map with the fields of its JSON form, so that programs in other languages can read it.
"""

import dataclasses
from collections.abc import Callable
from typing import Any, Final, get_args, get_origin

from crdtmesh.sdk.stored_states.evolution import UpcastFailed
from crdtmesh.sdk.stored_states.state_reader import StateReader
from crdtmesh.sdk.values.advice import warn_once
from crdtmesh.sdk.values.checks import Mismatch, Purpose, check_for
from crdtmesh.sdk.values.conversions import json_value
from crdtmesh.sdk.values.round_trip import check_keys
from crdtmesh.sdk.values.type_aliases import without_aliases
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import is_model

_SINGLE_VALUED: Final = frozenset({"LWWRegister", "FWWRegister", "MaxRegister", "MinRegister"})

# These operations only name a stored element, which may be a map that does not fit the class.
_NAMING: Final = frozenset({"contains", "remove", "remove_binding"})


class ObjectConverter:
    """The conversion for one handle. For any other `of`, values pass unchanged.

    Args:
        of: the class of the elements or values.
        names: the entry's system, key and data type.

    Raises:
        DefinitionError: a field of the class has an unsupported annotation.
    """

    def __init__(self, of: Any, names: tuple[str, str, str]) -> None:
        of = without_aliases(of)
        self._of = of
        self._has_records = _names_record(of)
        self._reader = StateReader(of if self._has_records else Any, "", purpose=Purpose.RECORD, has_versions=False)
        self._names = names
        self._check_written = check_for(of if self._has_records else Any, Purpose.RESULT)

    def arguments(self, operation: str, arguments: tuple[Any, ...]) -> tuple[Any, ...]:
        """Returns the arguments of an operation with its objects replaced by maps. Raises as `stored` does."""
        if not self._has_records:
            return arguments
        _, _, type_name = self._names
        if operation in _NAMING:
            return tuple(map(self.compared, arguments))
        match type_name, operation, arguments:
            case "ORMultiMap", "put", (key, items):
                return key, tuple(map(self._checked, items))
            case "LWWMap" | "ORMultiMap", _, (key, *items):
                return key, *map(self._checked, items)
        return tuple(map(self.stored if type_name in _SINGLE_VALUED else self._checked, arguments))

    def stored(self, value: Any) -> Any:
        """Returns the value of a register with its objects replaced by maps.

        Raises:
            PayloadError: the value has no JSON form, or could not be read back.
        """
        return self._checked(value) if self._has_records and value is not None else value

    def compared(self, value: Any) -> Any:
        """Like `stored`, for a value that is only compared with stored ones, and so need not fit the class."""
        if not self._has_records:
            return value
        with payloads.carrying_bytes():
            return json_value(value)

    @payloads.carrying_bytes()
    def _checked(self, value: Any) -> Any:
        fields = json_value(value)
        try:
            checked = self._check_written(json_value(fields))  # on a copy, because a validator may change its input
            check_keys(value, checked)
        except Mismatch as problem:
            raise payloads.PayloadError(self._mismatch("the value", problem)) from None
        # A dict may leave out a generated field. It is generated once, here.
        return json_value(checked) if self._reader.lacks_generated(fields) else fields

    def _mismatch(self, what: str, problem: Exception) -> str:
        system, key, _ = self._names
        return f"{system}/{key}: {what} does not fit {self._expected()}: {problem}"

    def _expected(self) -> str:
        return self._of.__name__ if isinstance(self._of, type) else str(self._of)

    def read(self, value: Any, *, is_applied: bool = False) -> Any:
        """Returns the value of the whole entry with its maps replaced by objects.

        Args:
            is_applied: the value is the result of a write. An error would suggest that the write failed, so a stored
                value that does not fit stays plain data.

        Raises:
            UnreadableAnswer: a stored value does not fit the class.
        """
        if not self._has_records or value is None:
            return value
        try:
            with payloads.carrying_bytes():
                objects = self._each(self._object_or_plain if is_applied else self._object, json_value(value))
        except (Mismatch, UpcastFailed, payloads.PayloadError) as problem:
            if is_applied:
                return value
            raise payloads.UnreadableAnswer(self._mismatch("a stored value", problem)) from None
        return objects

    def _each(self, read: Callable[[Any], Any], found: Any) -> Any:
        _, _, type_name = self._names
        if type_name in _SINGLE_VALUED:
            return read(found)
        if type_name == "LWWMap":
            return {name: read(item) for name, item in found.items()}
        if type_name == "ORMultiMap":
            return {name: tuple(map(read, items)) for name, items in found.items()}
        return tuple(map(read, found))

    def _object(self, stored: Any) -> Any:
        return self._reader.read("", stored)

    def _object_or_plain(self, stored: Any) -> Any:
        try:
            return self._object(stored)
        except Exception:  # the class's own validation may raise anything
            warn_once(
                f"a write was applied, but its result has plain data for a value that does not fit {self._expected()}"
            )
            return stored


def _names_record(of: Any) -> bool:
    kind = get_origin(of) or of
    is_record = of is not Any and isinstance(kind, type) and (dataclasses.is_dataclass(kind) or is_model(kind))
    return is_record or any(map(_names_record, get_args(of)))

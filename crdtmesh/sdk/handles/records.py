"""Converts the values of a handle whose `of=` is a dataclass or a Pydantic model.

An object is stored as a map with the fields of its JSON form, so that programs in other languages can read it.
"""

from __future__ import annotations

import dataclasses
from typing import Any, Final, get_origin

from crdtmesh.sdk.actors.checks import Mismatch, Purpose, check_for
from crdtmesh.sdk.actors.conversions import json_value
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import is_model

_SINGLE_VALUED: Final = frozenset({"LWWRegister", "FWWRegister", "MaxRegister", "MinRegister"})


class Records:
    """The conversion for one handle. For any other `of`, values pass unchanged.

    Args:
        of: the class of the elements or values.
        names: the entry's system, key and data type.

    Raises:
        DefinitionError: a field of the class has an unsupported annotation.
    """

    def __init__(self, of: Any, names: tuple[str, str, str]) -> None:
        kind = get_origin(of) or of
        is_record = of is not Any and isinstance(kind, type) and (dataclasses.is_dataclass(kind) or is_model(kind))
        self._class = kind if is_record else None
        self._check = check_for(of if is_record else Any, Purpose.RESULT)
        self._names = names

    def stored(self, value: Any) -> Any:
        """Returns an argument of an operation with its objects replaced by maps.

        Raises:
            PayloadError: an object has no JSON form.
        """
        if self._class is None:
            return value
        if isinstance(value, tuple):
            return tuple(map(self.stored, value))
        return json_value(value) if isinstance(value, self._class) else value

    def read(self, value: Any) -> Any:
        """Returns the value of the whole entry with its maps replaced by objects.

        Raises:
            UnreadableAnswer: a stored value does not fit the class.
        """
        if self._class is None or value is None:
            return value
        system, key, type_name = self._names
        try:
            found = json_value(value)
            if type_name in _SINGLE_VALUED:
                return self._check(found)
            if type_name == "LWWMap":
                return {name: self._check(item) for name, item in found.items()}
            if type_name == "ORMultiMap":
                return {name: tuple(map(self._check, items)) for name, items in found.items()}
            return tuple(map(self._check, found))
        except (Mismatch, payloads.PayloadError) as problem:
            message = f"{system}/{key}: a stored value does not fit {self._class.__name__}: {problem}"
            raise payloads.UnreadableAnswer(message) from None

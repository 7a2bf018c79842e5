"""Typed access to the fields of a resource, with errors that name the field."""

import re
from collections.abc import Collection, Mapping
from typing import Any, Final, TypeVar

from crdtmesh.config.settings import nearest
from crdtmesh.controller.names import Json
from crdtmesh.errors import MeshError

T = TypeVar("T")

INVALID: Final = "Invalid"
UNSUPPORTED: Final = "Unsupported"
MISSING_SECRET: Final = "MissingSecret"  # noqa: S105 - a reason
MISSING_CONFIG_MAP: Final = "MissingConfigMap"
CONFLICT: Final = "Conflict"

_LABEL: Final = re.compile(r"[a-z]([-a-z0-9]*[a-z0-9])?")
_OBJECT_NAME: Final = re.compile(r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?")
_NUMBER: Final = re.compile(r"-?[0-9]{1,18}")


class Rejected(MeshError):
    """A resource cannot be applied. Nothing that runs was changed.

    Attributes:
        reason: the reason of the condition that reports it, such as `Invalid`.
    """

    def __init__(self, message: str, reason: str = INVALID) -> None:
        super().__init__(message)
        self.reason = reason


def dns_label(value: str, path: str, *, length_max: int) -> str:
    """Returns a name that can be part of the names of Services and pods.

    Raises:
        Rejected: the name has other characters, or is too long.
    """
    if not _LABEL.fullmatch(value) or len(value) > length_max:
        raise Rejected(
            f"{path}: expected up to {length_max} lowercase letters, digits and hyphens, beginning with a letter, "
            f"got {value!r:.80}"
        )
    return value


def object_name(value: object, path: str) -> str:
    """Returns the name of a Secret or ConfigMap, checked because it becomes part of a URL.

    Raises:
        Rejected: no Kubernetes object can have this name.
    """
    if not isinstance(value, str) or not _OBJECT_NAME.fullmatch(value):
        raise Rejected(f"{path}: expected the name of a Secret or ConfigMap, got {value!r:.80}")
    return value


class Fields:
    """One mapping of a resource. A field that is null counts as absent. All methods raise `Rejected`.

    Args:
        values: the mapping; None for an absent one.
        path: its position in the resource, such as `spec.host`.
        known: its possible keys; None allows any key.
        separator: stands between the path and a key in messages.
    """

    def __init__(
        self, values: object, path: str, known: Collection[str] | None = None, *, separator: str = "."
    ) -> None:
        if values is not None and not isinstance(values, Mapping):
            raise Rejected(f"{path}: expected a mapping, got {values!r:.64}")
        self.path = path
        self._prefix = path + separator
        self.values: Json = {str(key): value for key, value in (values or {}).items() if value is not None}
        for key in self.values:
            if known is not None and key not in known:
                raise Rejected(f"{path}.{key:.64}: unknown field; {nearest(key, list(known))}", UNSUPPORTED)

    def __contains__(self, key: str) -> bool:
        return key in self.values

    def section(self, key: str, known: Collection[str] | None = None) -> Fields:
        """Returns a nested mapping, which is empty if absent."""
        return Fields(self.values.get(key), f"{self._prefix}{key}", known)

    def sections(self, key: str, known: Collection[str] | None = None) -> list[Fields]:
        """Returns a list of mappings, which is empty if absent."""
        items: list[Any] = self._typed(key, list, "a list", [])
        return [Fields(item, f"{self._prefix}{key}[{index}]", known) for index, item in enumerate(items)]

    def text(self, key: str, default: str | None = None) -> str:
        """Returns a string without surrounding whitespace. Without a default the field is required."""
        value = self._typed(key, str, "a string", "").strip()
        if not value and default is None:
            raise Rejected(f"{self._prefix}{key}: this field is required")
        return value or default or ""

    def texts(self, key: str) -> list[str]:
        """Returns a list of strings, which is empty if absent."""
        items: list[Any] = self._typed(key, list, "a list of strings", [])
        if not all(isinstance(item, str) for item in items):
            raise Rejected(f"{self._prefix}{key}: expected a list of strings, got {items!r:.64}")
        return items

    def integer(self, key: str, default: int, least: int, most: int) -> int:
        """Returns an integer within bounds. It may be quoted, as it must be in an annotation."""
        if key not in self.values:
            return default
        value = self.values[key]
        if isinstance(value, str) and _NUMBER.fullmatch(value.strip()):
            value = int(value)
        if type(value) is not int or not least <= value <= most:
            raise Rejected(f"{self._prefix}{key}: expected an integer from {least} to {most}, got {value!r:.64}")
        return value

    def flag(self, key: str) -> bool:
        """Returns a boolean, which is False if absent. It may be quoted."""
        value = self.values.get(key, False)
        word = str(value).strip().lower()
        if word not in ("true", "false"):
            raise Rejected(f"{self._prefix}{key}: expected true or false, got {value!r:.64}")
        return word == "true"

    def _typed(self, key: str, kind: type[T], expected: str, default: T) -> T:
        value = self.values.get(key, default)
        if not isinstance(value, kind):
            raise Rejected(f"{self._prefix}{key}: expected {expected}, got {value!r:.64}")
        return value

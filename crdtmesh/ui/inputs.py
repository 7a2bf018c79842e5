"""The inputs of a request to the JSON API: its parameters, its body and its idempotency key.

An input that the route does not read is *ignored*. It is reported instead of refused, so that a misspelt name shows,
and clients that send more than they need keep working.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeVar
from urllib.parse import quote

from crdtmesh.common.entry_keys import entry_key, split_entry_key
from crdtmesh.edge import idempotency_keys
from crdtmesh.edge.http_api.request import Reply, Request
from crdtmesh.edge.http_api.routes import Unusable
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

KEY_HEADER: Final = idempotency_keys.KEY_HEADER
IGNORED_HEADER: Final = "Crdtmesh-Ignored"

# These limits keep the header near 1 KiB. Proxies allow about 4 KiB for all headers of a response.
NAMES_MAX: Final = 16
_NAME_CHARS_MAX: Final = 64

# Clients choose the names, so only this many are logged and remembered.
_LOGGED_MAX: Final = 256

V = TypeVar("V")


class Tracked(Mapping[str, V]):
    """A mapping that records which of its keys were never looked up."""

    def __init__(self, items: Mapping[str, V]) -> None:
        self._items = items
        self.unread = dict.fromkeys(items)

    def __getitem__(self, key: str) -> V:
        self.unread.pop(key, None)
        return self._items[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)


class Inputs:
    """One request, and which of its inputs the route has read.

    Attributes:
        is_key_used: whether the `Idempotency-Key` protects the request.
    """

    def __init__(self, request: Request) -> None:
        self.method = request.method
        self.headers = request.headers
        self.query = Tracked(request.query)
        self.is_key_used = False
        self._request = request
        self._has_unread_body = bool(request.content_length)
        self._objects: list[tuple[str, Tracked[Any]]] = []

    def repeated(self, name: str) -> list[str]:
        """Returns all values of a parameter."""
        return self._request.query.getall(name) if name in self.query else []

    def stored_key(self, name: str) -> str:
        """Returns a key or a prefix as it is stored: under the template in `parent`, unless it already names one."""
        _, template = split_entry_key(name)
        return name if template else entry_key(name, self.query.get("parent", ""))

    def key(self, in_path: str) -> str:
        """Returns the stored key of the entry that the request names; empty if it names none."""
        name = self.query.get("key", in_path)
        return self.stored_key(name) if name else ""

    def operation_id(self) -> str:
        """Returns the `Idempotency-Key` as an operation id; empty if there is none."""
        key = idempotency_keys.key_in(self.headers.get(KEY_HEADER, ""))
        self.is_key_used = bool(key)
        return idempotency_keys.operation_id_of(key)

    async def body(self) -> Any:
        """Parses the JSON body. Returns None if it is empty.

        The JSON content type is required, because a page of another site can send a form or plain text without a CORS
        preflight, but not JSON.

        Raises:
            Unusable: the content type or the body is not JSON.
        """
        content_type = self.headers.get("Content-Type", "").partition(";")[0].strip().lower()
        if content_type != "application/json":
            raise Unusable(415, f"content type application/json expected, got {content_type[:64]!r}")
        self._has_unread_body = False
        body = await self._request.read()
        try:
            return json.loads(body) if body.strip() else None
        except (ValueError, RecursionError) as error:
            raise Unusable(400, f"JSON expected: {error!s:.128}") from None

    def tracked(self, value: Any, prefix: str = "") -> Any:
        """Returns a part of the body. If it is an object, its unread fields are reported after this prefix."""
        if not isinstance(value, dict):
            return value
        fields = Tracked(value)
        self._objects.append((prefix, fields))
        return fields

    def ignored(self) -> list[str]:
        """Returns the names of the first ignored inputs, percent-encoded."""
        names = [KEY_HEADER] if KEY_HEADER in self.headers and not self.is_key_used else []
        names += self.query.unread
        names += [prefix + name for prefix, fields in self._objects for name in fields.unread]
        if self._has_unread_body:
            names.append("body")
        first = list(dict.fromkeys(names))[:NAMES_MAX]
        return [quote(name[:_NAME_CHARS_MAX], errors="replace")[:_NAME_CHARS_MAX] for name in first]


class IgnoredInputs:
    """Reports ignored inputs in each response, and in the log once for each route and name."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()

    def report(self, route: str, inputs: Inputs, reply: Reply) -> Reply:
        """Returns the response with the header that names the ignored inputs, if there are any."""
        names = inputs.ignored()
        for name in names:
            if (route, name) not in self._logged and len(self._logged) < _LOGGED_MAX:
                self._logged.add((route, name))
                logs.event(_LOG, logging.WARNING, "http.input_ignored", route=route, input=name)
        return reply._replace(fields=(*reply.fields, (IGNORED_HEADER, ", ".join(names)))) if names else reply

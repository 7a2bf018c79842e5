"""Parses what a page sends. Cached pages outlive upgrades, so this format is stable, and unknown fields are ignored."""

import json
import re
from typing import Any, Final, NamedTuple

PROTOCOL: Final = "crdtmesh.1"

_CREDENTIALS: Final = re.compile(rf"{re.escape(PROTOCOL)}, *([\w-]{{22}})\.([0-9a-f]{{32}})", re.ASCII)
_OPERATION: Final = re.compile("[0-9a-f]{32}")
_NUMBER_MAX: Final = 2**53 - 1  # JavaScript's largest exact integer


class Malformed(Exception):
    """A message that the page's script never sends."""


class Credentials(NamedTuple):
    """The code of a link, and the secret of the browser that has claimed it."""

    code: str
    secret: str


class Send(NamedTuple):
    """An attempt of a queued call. `number` grows with each attempt, and `operation` is the same in all."""

    id: int
    action: str
    argument: Any
    number: int
    operation: str


class Call(NamedTuple):
    """A call that is not repeated."""

    id: int
    action: str
    argument: Any


class Watch(NamedTuple):
    """Opens an action that yields."""

    id: int
    action: str
    argument: Any


class ListFiles(NamedTuple):
    """Asks for the paths of the page's files."""

    id: int


class Cancel(NamedTuple):
    """Ends a call or a watch."""

    id: int


def credentials_in(protocols: str) -> Credentials | None:
    """Returns the credentials in a `Sec-WebSocket-Protocol` header, or None if it has none."""
    found = _CREDENTIALS.fullmatch(protocols)
    return None if found is None else Credentials(found[1], found[2])


def parse(text: str) -> Send | Call | Watch | ListFiles | Cancel:
    """Returns the message in a text frame.

    Raises:
        Malformed: it is none.
    """
    try:
        message = json.loads(text)
    except ValueError, RecursionError:
        raise Malformed from None
    match message:
        case {"cancel": request}:
            return Cancel(_number(request))
        case {"id": request, "send": str(action), "number": number, "operation": str(name)} if _OPERATION.fullmatch(
            name
        ):
            return Send(_number(request), action, message.get("argument"), _number(number), name)
        case {"id": request, "call": str(action)}:
            return Call(_number(request), action, message.get("argument"))
        case {"id": request, "watch": str(action)}:
            return Watch(_number(request), action, message.get("argument"))
        case {"id": request, "files": True}:
            return ListFiles(_number(request))
    raise Malformed


def _number(value: object) -> int:
    if type(value) is not int or not 0 < value <= _NUMBER_MAX:
        raise Malformed
    return value

"""Query filters: which members a query is for, by their names or by a regular expression over a tag."""

from collections.abc import Mapping

import msgpack

from gossip.codec import pack, read_bytes, unpack_map
from gossip.errors import DecodeError, RejectReason
from gossip.identity import NodeName, name_bytes
lazy from gossip.serf.expressions import automaton_for

_BY_NODE = 0
_BY_TAG = 1

EXPRESSION_SIZE_MAX = 256


def by_node(*names: str) -> bytes:
    """Returns a filter that selects the members with these names."""
    return bytes((_BY_NODE,)) + pack([name_bytes(NodeName(name)) for name in names])


def by_tag(tag: str, expression: str) -> bytes:
    """Returns a filter that selects the members whose tag contains a match of the regular expression."""
    return bytes((_BY_TAG,)) + pack({"Expr": expression, "Tag": tag})


def matches(item: bytes, *, name: NodeName, tags: Mapping[str, str]) -> bool:
    """Returns whether a filter selects the member with this name and these tags.

    Raises:
        DecodeError: the filter is malformed, unsupported or too expensive.
    """
    if item[0] == _BY_NODE:
        return name_bytes(name) in _names(item)
    if item[0] != _BY_TAG:
        raise DecodeError(RejectReason.NOT_SUPPORTED, f"filter type {item[0]}")

    body = unpack_map(memoryview(item)[1:])
    expression = read_bytes(body, b"Expr", EXPRESSION_SIZE_MAX).decode("utf-8", "replace")
    tag = read_bytes(body, b"Tag", EXPRESSION_SIZE_MAX).decode("utf-8", "replace")
    return automaton_for(expression).finds(tags.get(tag, ""))


def _names(item: bytes) -> list[object]:
    try:
        names = msgpack.unpackb(item[1:], raw=True, max_array_len=1_024, max_map_len=0, max_ext_len=0)
    except (ValueError, TypeError, RecursionError, msgpack.UnpackException) as error:
        raise DecodeError(RejectReason.MALFORMED, f"no filter by name: {error!r:.64}") from None
    if not isinstance(names, list):
        raise DecodeError(RejectReason.MALFORMED, "a filter by name is a list")
    return names

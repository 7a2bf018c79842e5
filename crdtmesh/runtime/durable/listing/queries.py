"""The `LIST_CALLS` request for one page of a list, and its responses."""

from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.runtime.durable.listing.call_list import DECODED_MAX, LocalCallReport, Selection, read_report
from crdtmesh.runtime.durable.listing.positions import parse_token
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.routing.peer_requests import Response

_PREFIX: Final = b"page\x1f"
_FIELD_TYPES: Final = [int, str, str, str, str, str, str, str, bool]  # the last five are a `Selector`


def encode_query(selection: Selection, count: int) -> bytes:
    """Returns the payload that asks a peer for its first `count` selected rows."""
    if selection.hidden and selection.after is None:
        count = DECODED_MAX  # the peer's first rows may all be hidden
    token = "" if selection.after is None else selection.after.token()
    return _PREFIX + values.encode([count, token, selection.phase, selection.kind, *selection.target])


def parse_query(payload: bytes) -> tuple[Selection, int] | None:
    """Returns the arguments of `encode_query`, or None if the payload is something else."""
    if not payload.startswith(_PREFIX):
        return None
    try:
        fields: Any = values.decode(payload[len(_PREFIX) :])
        if [type(each) for each in fields] != _FIELD_TYPES:
            return None
    except CrdtError, TypeError:
        return None
    count, token, phase, kind, *target = fields
    return Selection(phase, kind, Selector(*target), after=parse_token(token) if token else None), max(1, count)


def merge_reports(own: LocalCallReport, responses: Mapping[str, Response]) -> tuple[LocalCallReport, list[str]]:
    """Returns the report of all nodes, and the peers that have not responded."""
    merged = own
    silent = []
    for peer, response in sorted(responses.items()):
        if response.failure is None:
            merged = merged.merged(read_report(response.payload))
        else:
            silent.append(peer)
    return merged, silent

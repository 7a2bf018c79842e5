"""Computes `sdks/conformance/nested.json`: the ids that the Python SDK gives the nested calls of a turn."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any, Final

from crdtmesh.sdk.host.call_ids import CallIds
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import payloads
from tests.sdks.toolchains import SDKS

FILE: Final = SDKS / "conformance" / "nested.json"

_ORDER: Final = {"item": "<thé> 😀\n", "9": [1, 2.5, None], "10": True}
_CALLS: Final = [(_ORDER, ""), (dict(reversed(_ORDER.items())), ""), (None, ""), (1, "reserve")]
_RETRY: Final = {"crdtmesh.scope": "s", "crdtmesh.attempt": "2", "crdtmesh.raised": "1"}


def _vector(metadata: dict[str, str], *, repeat_calls: bool = False) -> dict[str, Any]:
    attempt = int(metadata.get("crdtmesh.attempt", 1))
    context = SimpleNamespace(operation_id="order-7", ref=ActorRef("shop", "till"), metadata=metadata, attempt=attempt)
    ids = CallIds(context, repeats_calls=repeat_calls, aliases={})
    calls = []
    for argument, name in _CALLS:
        call = ids.next(ActorRef("shop", "tea", "stock"), "take", argument, payloads.encode(argument), name)
        calls.append({"argument": argument, "name": name, "nested": call.encoded()})
    return {"metadata": {"crdtmesh.operation": "order-7", **metadata}, "repeat_calls": repeat_calls, "calls": calls}


def text() -> str:
    """Returns the content of the file."""
    vectors = [
        _vector({}),
        _vector({"crdtmesh.nested": "order-7,,0,0,1"}),
        _vector({"crdtmesh.scope": "s"}),
        _vector(_RETRY),
        _vector(_RETRY, repeat_calls=True),
    ]
    return "[\n" + ",\n".join(map(json.dumps, vectors)) + "\n]\n"


if __name__ == "__main__":
    FILE.write_text(text())

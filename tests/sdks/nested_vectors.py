"""Computes `sdks/conformance/nested.json`: the ids that the Python SDK gives the nested calls of a turn."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.errors import CallError, Outcome
from crdtmesh.sdk.host.call_ids import CallIds
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import payloads
from tests.sdks.toolchains import SDKS

FILE: Final = SDKS / "conformance" / "nested.json"


class _Call(NamedTuple):
    argument: Any
    name: str = ""
    fails: Outcome | None = None


_ORDER: Final = {"item": "<thé> 😀\n", "9": [1, 2.5, None], "10": True}
_CALLS: Final = [_Call(_ORDER), _Call(dict(reversed(_ORDER.items()))), _Call(None), _Call(1, "reserve")]
_RETRIED_CALLS: Final = [
    _Call(1, "reserve", "unknown"),
    _Call(2, "reserve"),
    _Call(1, "release"),
    _Call(1, "reserve", "not_applied"),
    _Call(1, "reserve"),
    _Call(1, "reserve", "not_applied"),
    _Call(1, "reserve"),
    _Call(1, "", "unknown"),
    _Call(1),
]
_RETRY: Final = {"crdtmesh.scope": "s", "crdtmesh.attempt": "2", "crdtmesh.raised": "1"}


def _vector(metadata: dict[str, str], made: Sequence[_Call] = _CALLS, *, repeat_calls: bool = False) -> dict[str, Any]:
    attempt = int(metadata.get("crdtmesh.attempt", 1))
    context = SimpleNamespace(operation_id="order-7", ref=ActorRef("shop", "till"), metadata=metadata, attempt=attempt)
    context.now = datetime.now(UTC)
    ids = CallIds(context, repeats_calls=repeat_calls, aliases={})
    calls = []
    target = ActorRef("shop", "tea", "stock")
    for argument, name, outcome in made:
        with suppress(CallError), ids.calling(target, "take", argument, payloads.encode(argument), name) as call:
            calls.append({"argument": argument, "name": name, "nested": call.encoded()})
            if outcome is not None:
                calls[-1]["fails"] = outcome
                raise CallError("failed", outcome=outcome)
    return {"metadata": {"crdtmesh.operation": "order-7", **metadata}, "repeat_calls": repeat_calls, "calls": calls}


def text() -> str:
    """Returns the content of the file."""
    vectors = [
        _vector({}),
        _vector({"crdtmesh.nested": "order-7,,0,0,1"}),
        _vector({"crdtmesh.scope": "s"}),
        _vector(_RETRY),
        _vector(_RETRY, repeat_calls=True),
        _vector({}, _RETRIED_CALLS),
        _vector({"crdtmesh.scope": "s", "crdtmesh.strict": "1"}),
        _vector({"crdtmesh.nested": "order-7,,0,0,1,0,0,,0123456789abcdef,01234567,"}),
        _vector({"crdtmesh.nested": "order-7,,3,0,1,0,1,d470b7f6,,01234567,"}),
        _vector({"crdtmesh.nested": "order-7,,0,1,0,0,0,,,,0123456789abcdef"}),
        _vector(
            {"crdtmesh.nested": "order-7,,0,0,1,0,0,,0123456789abcdef,01234567,,fedcba9876543210,0,00112233445566ff"}
        ),
        _vector({"crdtmesh.nested": "order-7,,0,0,1,0,0,,,01234567,,,1,"}),
    ]
    return "[\n" + ",\n".join(map(json.dumps, vectors)) + "\n]\n"


if __name__ == "__main__":
    FILE.write_text(text())

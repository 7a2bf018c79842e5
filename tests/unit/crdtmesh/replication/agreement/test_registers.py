"""How a node reads the values of registers."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import current_state


def stored(value: PlainValue) -> dict[int, tuple[int, bytes, bytes]]:
    return {1: (1, b"r" * 16, values.encode(value))}


@pytest.mark.parametrize("value", ["text" * 999, tuple(range(9_000)), ("text", *range(9_000)), {"text": b"0" * 2_000}])
def test_large_value_without_a_stamp_is_not_fully_decoded(value: PlainValue, monkeypatch: pytest.MonkeyPatch) -> None:
    store = stored(value)
    monkeypatch.setattr(values, "decode", None)
    assert current_state(store) is None


def test_large_state_is_decoded() -> None:
    state = ("type", b"0" * 9_000, {"crdtmesh.stamps": b""})
    assert state == current_state(stored(state))
    assert ("type", b"") == current_state(stored(("type", b"")))

"""`join_encoded` reads whatever `encode` has written, if the caller raises its limit."""

import pytest

from crdtmesh.crdts import JSON_DOCUMENT, LWW_MAP, CodecError, Operation, ReplicaTable, State
from crdtmesh.crdts.core.reader import MESSAGE_SIZE_BYTES_MAX
from crdtmesh.crdts.json import json_codec


def two_states(data_type):
    table = ReplicaTable()
    return [State(data_type, table, replica_id=name * 16) for name in (b"a", b"b")]


def test_state_above_the_default_limit_loads_with_a_raised_limit():
    saved, loaded = two_states(LWW_MAP)
    for number in range(5):
        saved.apply(Operation("put", (f"note-{number}", "x" * 2**20)))
    data = saved.encode()
    with pytest.raises(CodecError, match="size_bytes_max"):
        loaded.join_encoded(data)
    loaded.join_encoded(data, size_bytes_max=len(data))
    assert saved == loaded


@pytest.mark.stand_in
def test_raised_limit_also_applies_to_the_positions_of_a_document(monkeypatch):
    monkeypatch.setattr(json_codec, "POSITIONS_BYTES_MAX", 100)
    saved, loaded = two_states(JSON_DOCUMENT)
    saved.apply(Operation("set", ([], {"list": tuple(range(50))})))
    with pytest.raises(CodecError, match="raise size_bytes_max"):
        loaded.join_encoded(saved.encode())
    loaded.join_encoded(saved.encode(), size_bytes_max=100 * MESSAGE_SIZE_BYTES_MAX)
    assert saved == loaded

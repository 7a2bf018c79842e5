"""Each type of field is compared, sorted and returned correctly by a view."""

import contextlib
import json
import math

import pytest
from google.protobuf.json_format import MessageToDict

from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.edge.views.cells import row_key
from crdtmesh.edge.views.database import Database
from crdtmesh.wire import payloads

# For each field, its type and some values in ascending order.
ASCENDING = {
    "at": ("google.protobuf.Timestamp", [f"2026-01-02T03:04:05{end}Z" for end in ("", ".000001", ".500", ".500001")]),
    "span": ("google.protobuf.Duration", ["-10s", "-0.500s", "0s", "9s", "9.500s", "10s"]),
    "big": ("uint64", ["9", str(2**63 - 1), str(2**63), str(10**19), str(2**64 - 1)]),
    "boxed": ("google.protobuf.Int64Value", ["-10", "0", "9", "10", str(2**53 + 1)]),
    "boxed_big": ("google.protobuf.UInt64Value", ["9", "10", str(2**63), str(10**19)]),
    "boxed_bytes": ("google.protobuf.BytesValue", ["AA==", "/w=="]),
    "boxed_real": ("google.protobuf.DoubleValue", ["-Infinity", 0.5, "NaN"]),
    "real": ("double", ["-Infinity", -1e300, 0.1, "Infinity", "NaN"]),
    "small": ("float", ["-Infinity", 0.1, 3.4028235e38, "Infinity", "NaN"]),
    "order": ("string", ["007", "7", "a\0b", "é", "\U0001f600"]),
}
QUERIES = {
    "All": "SELECT * FROM t",
    "Nested": "SELECT * FROM t WHERE part ->> 'weight' < 10 AND part ->> 'count' = 0 AND NOT part ->> 'is_sold'",
    "Listed": "SELECT t.* FROM t, json_each(weights) WHERE json_each.value = 9",
    "Created": "SELECT * FROM t WHERE created_at >= :at",
    **{f"From_{name}": f"SELECT * FROM t WHERE [{name}] >= :{name} ORDER BY [{name}]" for name in ASCENDING},
}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("protos")
    imports = "".join(
        f'import "google/protobuf/{name}.proto";' for name in ["timestamp", "duration", "wrappers", "struct"]
    )
    fields = "".join(f"{kind} {name} = {number};" for number, (name, (kind, _)) in enumerate(ASCENDING.items(), 20))
    views = "".join(
        f'rpc {name}(Row) returns (Rows) {{ option (spawn.actors.view) = {{ query: "{sql}", map_to: "rows" }}; }}'
        for name, sql in QUERIES.items()
    )
    (folder / "t.proto").write_text(
        f"""syntax = "proto3"; import "spawn/actors/extensions.proto"; {imports}
        message Part {{ int64 weight = 1; int32 count = 2; bool is_sold = 3; uint64 big = 4; float size = 5; }}
        message Row {{
          Part part = 1; repeated int64 weights = 2; map<int64, Part> parts = 3; google.protobuf.Value any = 4;
          string username = 5; string user_name = 6; google.protobuf.StringValue note = 7; {fields}
        }}
        message Rows {{ repeated Row rows = 1; }}
        service T {{ option (spawn.actors.actor) = {{ kind: PROJECTION, state_type: ".Row" }}; {views} }}""",
        encoding="utf-8",
    )
    return Transcoding(read_protos(folder))


def answer(files, view, rows, request=None):
    """Returns the result of a view on a table of these rows, which were all created at 1.5 s."""
    kind = files.pool.FindMessageTypeByName("Row")
    states = [files.message(kind, row).SerializeToString() for row in rows]
    with contextlib.closing(Database(files.files, *files.views)) as database:
        changes = [(str(n), n, n, 1_500, 1_500, "x/Row", state) for n, state in enumerate(states, 1)]
        database.change("T", changes, is_cleared=False)
        asked = ("x/Row", files.message(kind, request).SerializeToString()) if request else payloads.encode(None)
        response = files.message(files.pool.FindMessageTypeByName("Rows"), {})
        response.ParseFromString(database.query(("T", view), asked, (1, 0), math.inf))
    return MessageToDict(response, preserving_proto_field_name=True).get("rows", [])


@pytest.mark.parametrize("name", ASCENDING)
def test_column_is_filtered_and_sorted_by_value(files, name):
    rows = [{name: value} for value in ASCENDING[name][1]]
    for index, least in enumerate(rows):
        assert rows[index:] == answer(files, f"From_{name}", rows[::-1], least)


def test_creation_time_is_compared_with_a_whole_second(files):
    assert [{}] == answer(files, "Created", [{}], {"at": "1970-01-01T00:00:01Z"})
    assert [] == answer(files, "Created", [{}], {"at": "1970-01-01T00:00:02Z"})


def test_json_has_default_values_and_64_bit_numbers(files):
    rows = [{"part": {"weight": weight}, "weights": [weight]} for weight in ("9", "10")]
    assert rows[:1] == answer(files, "Nested", rows)
    assert rows[:1] == answer(files, "Listed", rows)


@pytest.mark.parametrize(
    "row",
    [
        {"username": "ann", "user_name": "Ann Lee"},
        {"note": "[draft"},
        {"note": ""},
        {"boxed": "0"},
        {"part": {}},
        {"parts": {"-1": {"weight": str(2**63 - 1), "big": str(2**64 - 1), "size": 3.4028235e38}}},
        *({"any": value} for value in ("text", "[draft", "{}", '"', "true", True, None, 1.5, [1.5], {"a": None})),
    ],
    ids=str,
)
def test_row_is_returned_as_it_was_stored(files, row):
    assert json.dumps([row], sort_keys=True) == json.dumps(answer(files, "All", [row]), sort_keys=True)  # True != 1


@pytest.mark.parametrize(
    ("name", "value", "key"),
    [("boxed", 9, "9"), ("real", "Infinity", "inf"), ("small", 0.1, 0.1), ("part", {"weight": 9}, '{"weight": "9"}')],
)
def test_keys_of_stored_rows_keep_their_format(files, name, value, key):
    kind = files.pool.FindMessageTypeByName("Row")
    assert key == row_key(files.message(kind, {name: value}), kind.fields_by_name[name])

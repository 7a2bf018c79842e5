"""Timestamps and durations inside a view's JSON compare by value."""

import contextlib
import json
import sqlite3

import pytest

from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.edge.views.cells import add_collations
from crdtmesh.edge.views.json_times import with_collations
from crdtmesh.errors import ConfigError

PROTO = """
syntax = "proto3";
import "google/protobuf/duration.proto";
import "google/protobuf/timestamp.proto";
import "spawn/actors/extensions.proto";
message Leg { google.protobuf.Timestamp at = 1; google.protobuf.Duration took = 2; }
message Note { string took = 1; }
message Trip {
  string name = 1; Leg leg = 2; repeated Leg legs = 3; map<string, Leg> named = 4;
  repeated google.protobuf.Duration waits = 5; Note note = 6; repeated Note notes = 7;
}
message Trips { repeated Trip trips = 1; }
service Log {
  option (spawn.actors.actor) = { kind: PROJECTION, stateful: true, state_type: ".Trip" };
  rpc Find(Note) returns (Trips) { option (spawn.actors.view) = { query: "QUERY", map_to: "trips" }; }
}
"""
# As text, the greater values are the smaller ones.
LEGS = {"less": {"at": "2030-01-01T00:00:05Z", "took": "9s"}, "more": {"at": "2030-01-01T00:00:05.500Z", "took": "10s"}}


def files_with(folder, query):
    (folder / "log.proto").write_text(PROTO.replace("QUERY", query))
    return Transcoding(read_protos(folder))


@pytest.fixture(scope="module")
def columns(tmp_path_factory):
    files = files_with(tmp_path_factory.mktemp("protos"), "SELECT name FROM log")
    return {field.name: [field] for field in files.pool.FindMessageTypeByName("Trip").fields}


@pytest.mark.parametrize(
    "rest",
    [
        "WHERE leg ->> '$.took' > '9.5s'",
        "WHERE log.leg ->> 'at' > '2030-01-01T00:00:05Z'",
        "WHERE '9.5s' < json_extract(leg, '$.took')",
        "WHERE legs -> 0 ->> 'took' > '9.5s' AND legs ->> '$[0].took' > '9.5s' AND waits ->> 0 > '9.5s'",
        "WHERE named ->> '$.x.took' BETWEEN '9.5s' AND '11s'",
        "ORDER BY leg ->> '$.at' DESC LIMIT 1",
        "WHERE leg ->> 'took' = (SELECT max(leg ->> 'took') FROM log)",
        "WHERE name IN (SELECT name FROM (SELECT name, leg ->> 'took' AS t FROM log) WHERE t > '9.5s')",
        ", json_each(legs) WHERE value ->> 'took' > '9.5s'",
        ", json_each(waits) WHERE value > '9.5s'",
        ", json_each(legs) l, json_each(notes) AS n WHERE l.value ->> 'took' > '9.5s' AND n.value ->> 'took' < '9s'",
        "WHERE note ->> 'took' < '9s'",
        "WHERE substr(leg ->> 'took', 1, 2) < '9'",
    ],
)
def test_json_compares_as_its_field_does(columns, rest):
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        add_collations(database)
        database.execute(f"CREATE TABLE log ({', '.join(columns)})")
        for name, leg in LEGS.items():
            cells = map(json.dumps, (leg, [leg], {"x": leg}, [leg["took"]], leg, [leg]))
            database.execute("INSERT INTO log VALUES (?, ?, ?, ?, ?, ?, ?)", (name, *cells))

        assert [("more",)] == database.execute(with_collations(f"SELECT name FROM log {rest}", columns)).fetchall()


def test_view_that_orders_a_value_of_two_possible_types_is_refused(tmp_path):
    query = "SELECT name FROM log WHERE EXISTS (SELECT 1 FROM json_each(legs) WHERE value ->> 'took' > '9s')"
    both = f"{query} AND EXISTS (SELECT 1 FROM json_each(notes))"

    with pytest.raises(ConfigError, match="has another type in another"):
        files_with(tmp_path, both)

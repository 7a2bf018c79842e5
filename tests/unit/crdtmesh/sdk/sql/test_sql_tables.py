"""Tables of a mirror: which table stores an entry, and how its state becomes rows."""

from __future__ import annotations

import asyncio
import json
import sqlite3
from contextlib import closing
from typing import Any

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from google.protobuf.type_pb2 import Field

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.mirror.mirror import when_unlocked
from crdtmesh.sdk.sql.sql_table import COLUMNS_MAX
from crdtmesh.sdk.sql.sql_tables import APPLICATION_ID, JOURNALS, NoMirror, SqlTables


@pytest.fixture
def database():
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as connection:
        connection.row_factory = sqlite3.Row
        yield connection


def rows(database: sqlite3.Connection, table: str) -> list[dict[str, Any]]:
    return [dict(row) for row in database.execute(f'SELECT * FROM "{table}" ORDER BY 1')]


def test_instances_of_a_template_are_rows_of_its_table_and_fields_are_columns(database: sqlite3.Connection) -> None:
    tables = SqlTables(database)
    tables.put((entry_key("ann", "cart"), "Opaque"), {"total": 12.5, "items": ["milk"]})
    tables.put((entry_key("bob", "cart"), "Opaque"), {"total": 3, "paid": True})
    assert [
        {"name": "ann", "total": 12.5, "items": '["milk"]', "paid": None},
        {"name": "bob", "total": 3, "items": None, "paid": 1},
    ] == rows(database, "cart")
    tables.put((entry_key("ann", "cart"), "Opaque"), {"total": 0})
    tables.remove((entry_key("bob", "cart"), "Opaque"))
    assert [{"name": "ann", "total": 0, "items": None, "paid": None}] == rows(database, "cart")


def test_named_actors_have_tables_and_other_entries_are_listed_by_key_and_type(database: sqlite3.Connection) -> None:
    tables = SqlTables(database)
    tables.put(("shopping", "ORSet"), ("milk", "tea"), is_actor=True)
    tables.put(("visits", "PNCounter"), 7)
    tables.put(("visits", "GCounter"), 10**30)
    assert [{"name": "shopping", "value": '["milk", "tea"]'}] == rows(database, "shopping")
    found = {(row["name"], row["type"], row["value"]) for row in rows(database, "entries")}
    assert {("visits", "PNCounter", 7), ("visits", "GCounter", str(10**30))} == found


def test_reserved_and_equivalent_sql_names_stay_distinct(database: sqlite3.Connection) -> None:
    tables = SqlTables(database)
    fields = {"name": 1, "NAME": 2, 'a"b': 3, "select": 4, "more": 5, "": 6}
    for template in ("select", 'a"b', "Entries", "sqlite_master", "Cart", "cart"):
        tables.put((entry_key("x", template), "Opaque"), fields)
    assert ["entries", "select", 'a"b', "Entries_", "_sqlite_master", "Cart", "cart_"] == tables.names
    (row,) = rows(database, "cart_")
    assert ["x", 1, 2, 3, 4, 5, 6] == [*row.values()]


def test_fields_beyond_the_column_limit_share_one_json_column(database: sqlite3.Connection) -> None:
    tables = SqlTables(database)
    tables.put((entry_key("x", "votes"), "ORMap"), {f"user{number}": number for number in range(COLUMNS_MAX + 2)})
    (row,) = rows(database, "votes")
    assert {"user200": 200, "user201": 201} == json.loads(row["more"])
    assert 199 == row["user199"]


def test_message_fields_keep_their_proto_names_and_numeric_types(database: sqlite3.Connection) -> None:
    tables = SqlTables(database)
    tables.put((entry_key("x", "fields"), "Opaque"), Field(number=5, type_url="t", kind=Field.TYPE_BOOL))
    tables.put((entry_key("x", "times"), "Opaque"), Timestamp(seconds=1))
    (row,) = rows(database, "fields")
    assert (5, "t", "TYPE_BOOL", None) == tuple(row[name] for name in ("number", "type_url", "kind", "options"))
    assert [{"name": "x", "value": "1970-01-01T00:00:01Z"}] == rows(database, "times")


def test_mirror_is_rebuilt_and_a_foreign_database_is_not_touched(database: sqlite3.Connection) -> None:
    SqlTables(database).put(("old", "ORSet"), ())
    database.execute("COMMIT")
    tables = SqlTables(database)
    assert [] == rows(database, "entries")
    tables.commit()
    other = sqlite3.connect(":memory:", isolation_level=None)
    other.execute("CREATE TABLE notes (text)")
    with pytest.raises(NoMirror, match="another program"):
        SqlTables(other)
    assert [("notes",)] == other.execute("SELECT name FROM sqlite_schema").fetchall()
    other.close()


def test_objects_that_a_reader_has_added_survive_a_restart_and_stay_correct(database):
    tables = SqlTables(database)
    tables.put((entry_key("u1", "user"), "Opaque"), {"email": "old"})
    tables.commit()
    database.executescript("""
        CREATE TABLE notes (text); INSERT INTO notes VALUES ('mine');
        CREATE INDEX by_email ON user (email);
        CREATE VIRTUAL TABLE search USING fts5(email, content=user); INSERT INTO search (search) VALUES ('rebuild');
        CREATE TRIGGER ai AFTER INSERT ON user BEGIN
            INSERT INTO search (rowid, email) VALUES (new.rowid, new.email); END;
        CREATE TRIGGER ad AFTER DELETE ON user BEGIN
            INSERT INTO search (search, rowid, email) VALUES ('delete', old.rowid, old.email); END;
    """)
    tables = SqlTables(database)
    tables.put((entry_key("u2", "user"), "Opaque"), {"email": "new"})
    tables.put((entry_key("n1", "notes"), "Opaque"), {"text": "theirs"})
    assert ([{"text": "mine"}], [{"name": "n1", "text": "theirs"}]) == (
        rows(database, "notes"),
        rows(database, "notes_"),
    )
    assert ["new"] == [row["email"] for row in database.execute("SELECT email FROM search('old OR new')")]
    assert database.execute("SELECT 1 FROM sqlite_schema WHERE name = 'by_email'").fetchall()


def test_tables_of_the_previous_release_are_recognised(database):
    database.executescript(f"""
        PRAGMA application_id = {APPLICATION_ID};
        CREATE TABLE "entries" (name TEXT NOT NULL, type TEXT NOT NULL, PRIMARY KEY (name, type));
        CREATE TABLE "cart" (name TEXT NOT NULL, PRIMARY KEY (name)); ALTER TABLE "cart" ADD COLUMN "total";
        CREATE TABLE events ({JOURNALS["events"]}); CREATE TABLE calls ({JOURNALS["calls"]});
        CREATE TABLE notes (name TEXT NOT NULL, PRIMARY KEY (name));
    """)
    SqlTables(database)
    assert {"entries", "notes"} == {
        row[0] for row in database.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")
    }


def test_any_state_can_be_stored(database):
    deep = []
    for _ in range(5_000):
        deep = [deep]
    state = {"cut \ud83d": "hello \ud83d", "list": ["\ud83d", float("nan")], "big": -(10**30), "deep": deep}
    SqlTables(database).put((entry_key("x", "note"), "Opaque"), state)
    (row,) = rows(database, "note")
    assert ("hello \ufffd", str(-(10**30)), "\ud83d") == (row["cut \ufffd"], row["big"], json.loads(row["list"])[0])


def test_declared_actor_has_a_table_without_rows(database):
    SqlTables(database).declare("user", ["email", "name"])
    assert 0 == database.execute("SELECT count(email || name_) FROM user").fetchone()[0]


async def test_mirror_waits_for_a_lock_that_a_reader_holds(tmp_path):
    with (
        closing(sqlite3.connect(tmp_path / "m", timeout=0, isolation_level=None)) as own,
        closing(sqlite3.connect(tmp_path / "m")) as reader,
    ):
        reader.execute("BEGIN EXCLUSIVE")
        starting = asyncio.ensure_future(when_unlocked(lambda: SqlTables(own)))
        assert not (await asyncio.wait([starting], timeout=0.1))[0]
        reader.commit()
        assert ["entries"] == (await starting).names

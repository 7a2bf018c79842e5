"""The SQL table of a table's rows."""

import sqlite3
from contextlib import closing

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk.sql.sql_tables import SqlTables


def row(name):
    return entry_key(name, "trees"), "Row"


def test_rows_keep_their_identity_when_a_reader_vacuums_the_mirror(tmp_path):
    with closing(sqlite3.connect(tmp_path / "mirror", isolation_level=None)) as database:
        for _ in range(2):  # the second run replaces the table of the first
            tables = SqlTables(database)
            for name in "abc":
                tables.put(row(name), {"name": name, "rowid": 0})
            tables.remove(row("a"))
            tables.commit()
            database.execute("VACUUM")
            tables.put(row("b"), {"name": "b", "rowid": 1})
            tables.commit()
            assert [("b", 1), ("c", 0)] == database.execute("SELECT * FROM trees ORDER BY name").fetchall()


def test_remains_of_a_deleted_row_are_not_shown():
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        tables = SqlTables(database)
        tables.put(row("a"), {})
        assert ["entries"] == tables.names
        tables.put(row("a"), {"id": "a"})
        tables.put(row("a"), {})
        assert [] == database.execute("SELECT * FROM trees").fetchall()


def test_instances_and_rows_under_one_name_get_separate_tables():
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        tables = SqlTables(database)
        tables.put((entry_key("a", "trees"), "PNCounter"), 5)
        tables.put(row("a"), {"id": "a"})
        assert [("a", 5)] == database.execute("SELECT * FROM trees").fetchall()
        assert [("a",)] == database.execute("SELECT * FROM trees_").fetchall()

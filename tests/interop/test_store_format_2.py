"""A data directory written by commit a01a7e5, the oldest supported format, opens with all its values."""

from __future__ import annotations

import ast
import json
import sqlite3
from pathlib import Path
from typing import Any

from crdtmesh.crdts import registry
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.persistence.store_files import DATABASE_NAME
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from tests.unit.crdtmesh.replication.mesh import Mesh, add, increment

DATA = Path(__file__).parent / "data"
DATABASE = DATA / "store-format-2.sql"
"""The database as SQL text, which a diff can show: 24 entries of one system in rows of a checkpoint, a deleted one, a
voter, and a log of later updates."""
VALUES = DATA / "store-format-2.json"
"""What that commit read: for each key the type, and the value as a Python literal."""


def opened(directory: Path, mesh: Mesh) -> Replica:
    """A replica of a copy of the recorded directory."""
    directory.mkdir(exist_ok=True)
    recorded = sqlite3.connect(directory / DATABASE_NAME)
    recorded.executescript(DATABASE.read_text(encoding="ascii"))
    recorded.close()
    store = SqliteStore(SqliteOptions(directory=directory, node="a", cluster="mesh"), lambda seq, error: None)
    store.open()
    replica = mesh.new_replica("a")
    replica.load(store.load())
    store.close()
    return replica


def expected() -> dict[str, tuple[str, object]]:
    """Type and value by key."""
    recorded = json.loads(VALUES.read_text())
    return {key: (type_name, ast.literal_eval(value)) for key, (type_name, value) in recorded.items()}


def test_every_value_that_the_first_release_stored_is_read(tmp_path: Path) -> None:
    replica = opened(tmp_path, Mesh("z"))
    values = {entry.key.key: (entry.key.type_name, entry.value()) for entry in replica.entries("shop")}
    assert expected() == values
    # Types that were added since are not in that release's data.
    assert {type_name for type_name, _ in values.values()} <= set(registry.names())
    assert 24 == len(values)
    assert ("a",) == next(replica.entries("_mesh", "voters/")).value()


def test_data_of_the_first_release_replicates_in_a_mesh(tmp_path: Path) -> None:
    mesh = Mesh("abc")
    for name in "ab":
        mesh[name].replica = opened(tmp_path / name, mesh)
    mesh.connect_all()
    mesh.update("a", EntryKey("shop", "orset", "ORSet"), add("new"))
    mesh.update("b", EntryKey("shop", "pncounter", "PNCounter"), increment(4))
    mesh.settle()
    assert mesh.agree()
    values: dict[str, Any] = {entry.key.key: entry.value() for entry in mesh["c"].replica.entries("shop")}
    assert {7, "eggs", "milk", "new"} == set(values["orset"])
    assert 42 == values["pncounter"]

"""What `test_sqlite` shares with other tests."""

from pathlib import Path

from crdtmesh.persistence.sqlite import SqliteOptions


def options(directory: Path, *, size_bytes_max: int | None = None) -> SqliteOptions:
    return SqliteOptions(directory=directory, node="shop-1", cluster="shops", size_bytes_max=size_bytes_max)

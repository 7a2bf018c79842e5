"""`crdtmesh mirror`: replicated state as tables of SQLite, in a file."""

from __future__ import annotations

import json
import os
import sqlite3
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from crdtmesh.cli.support.client import client_command, fail, split_prefix
from crdtmesh.cli.support.node_types import types_for
from crdtmesh.cli.support.tables import echo

if TYPE_CHECKING:
    from crdtmesh.mirror.mirror import Mirror
    from crdtmesh.sdk.client.client import Client


@click.command(name="mirror")
@click.argument("prefix", metavar="[SYSTEM/][PREFIX]")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@click.option("--events", is_flag=True, help="With a table of what actors with a history did; asks for each of them.")
@click.option("--calls", is_flag=True, help="With a table of the calls that wait, as crdtmesh calls lists them.")
@click.option("--follow", is_flag=True, help="Keep it as the state is, until interrupted.")
@client_command
async def command(
    client: Client, *, output: str, prefix: str, file: Path, events: bool, calls: bool, follow: bool
) -> None:
    """Write the state of a system into a file of SQLite, for programs that read SQL.

    There is a table for each template and each named actor, with a column for each field of the state, and one called
    `entries` for everything else. Lists are JSON. Other programs may read the file meanwhile.

    crdtmesh mirror shop/ shop.sqlite --follow
    """
    from crdtmesh.mirror.tables import CALLS, EVENTS, NoMirror

    try:
        # Users' data in actors: readable for the owner alone unless the file was there with another mode.
        os.close(os.open(file, os.O_RDWR | os.O_CREAT, 0o600))
        database = sqlite3.connect(file, isolation_level=None)
        database.execute("PRAGMA journal_mode = WAL")  # readers and the writer don't wait for each other
        journals = [name for name, is_wanted in ((EVENTS, events), (CALLS, calls)) if is_wanted]
        found = mirror_of(client, prefix, database, journals)
        if follow:
            await found.follow(lambda: _tell(found, output, file))
        await found.fill()
        _tell(found, output, file)
    except NoMirror as error:
        fail(f"{file}: {error}", output=output)
    except (sqlite3.Error, OSError) as error:
        fail(f"{file}: {error}; the next start makes it anew", output=output)


def _tell(found: Mirror, output: str, file: Path) -> None:
    names = found.tables.names
    if output == "json":
        click.echo(json.dumps({"entries": found.entries, "tables": names}))
    else:
        echo(f"{found.entries} entries in {file}: {', '.join(names)}")


def mirror_of(client: Client, prefix: str, database: sqlite3.Connection, journals: Collection[str]) -> Mirror:
    """The mirror of `[SYSTEM/][PREFIX]` in a database, not yet begun; with those of `tables.JOURNALS` that are wanted.

    Raises:
        NoMirror: the database is another program's.
    """
    from crdtmesh.mirror.mirror import Mirror
    from crdtmesh.mirror.tables import Tables

    classes: dict[str, Any] = {}

    async def decoded(type_url: str, data: bytes) -> Any | None:
        """A protobuf message of a type that the node knows; None for others."""
        from google.protobuf.message import DecodeError
        from google.protobuf.message_factory import GetMessageClass

        if type_url not in classes:
            pool = await types_for(client, type_url)
            classes[type_url] = pool and GetMessageClass(pool.FindMessageTypeByName(type_url.rpartition("/")[2]))
        try:
            return classes[type_url] and classes[type_url].FromString(data)
        except DecodeError:
            return None

    return Mirror(client, *split_prefix(prefix), Tables(database, journals), decoded=decoded)

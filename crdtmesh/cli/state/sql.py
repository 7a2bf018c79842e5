"""`crdtmesh sql`: replicated state as tables of SQLite, in this process."""

from __future__ import annotations

import json
import re
import sqlite3
from typing import TYPE_CHECKING

import click

from crdtmesh.cli.state.mirror import mirror_of
from crdtmesh.cli.support.client import client_command, fail
from crdtmesh.cli.support.tables import echo_table
from crdtmesh.sdk.entries.json_values import plain_json, shown

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client


@click.command(name="sql")
@click.argument("prefix", metavar="[SYSTEM/][PREFIX]")
@click.argument("query")
@client_command
async def command(client: Client, *, output: str, prefix: str, query: str) -> None:
    """Ask a system's state by SQL.

    The tables are those of `crdtmesh mirror`, in this process.

    crdtmesh sql shop/ "select name, total from cart where total > 10"
    """
    from crdtmesh.mirror.tables import JOURNALS

    database = sqlite3.connect(":memory:", isolation_level=None)
    journals = [name for name in JOURNALS if re.search(rf"\b{name}\b", query, re.IGNORECASE)]
    found = mirror_of(client, prefix, database, journals)
    await found.fill()
    try:
        rows = database.execute(query)
        head, cells = [name for name, *_ in rows.description or ()], rows.fetchall()
    except (sqlite3.Error, sqlite3.Warning) as error:
        fail(f"{error}; the tables are {', '.join(found.tables.names)}", output=output)
    if output == "json":
        click.echo(json.dumps({"rows": [dict(zip(head, map(plain_json, row), strict=True)) for row in cells]}))
    elif head:
        echo_table(head, [[each if isinstance(each, str) else shown(each) for each in row] for row in cells])

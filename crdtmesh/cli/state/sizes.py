"""`crdtmesh table list` and `crdtmesh stream list`."""

import json
from collections.abc import Awaitable, Callable
from typing import Any

import click

from crdtmesh.cli.support.client import client_command
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.common.entry_keys import MESH_SYSTEM
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.entries.sizes import streams_of, tables_of
lazy from crdtmesh.sdk.errors import InvalidRequest
lazy from crdtmesh.sdk.transport.unary import Unary

type _Lister = Callable[[Unary, str], Awaitable[list[dict[str, Any]]]]


@click.command(name="list")
@click.argument("system", required=False)
@client_command
async def list_tables(client: Client, *, output: str, system: str | None) -> None:
    """List the tables that have rows at the node, in SYSTEM or in all systems."""
    _print("table", ("rows",), await _found(client, tables_of, system), output)


@click.command(name="list")
@click.argument("system", required=False)
@client_command
async def list_streams(client: Client, *, output: str, system: str | None) -> None:
    """List the streams that have records at the node, in SYSTEM or in all systems."""
    _print("stream", ("records", "bytes"), await _found(client, streams_of, system), output)


async def _found(client: Client, lister: _Lister, system: str | None) -> list[dict[str, Any]]:
    systems = {system.removesuffix("/")} if system else {each.system for each in (await client.status()).systems}
    found = []
    for name in sorted(systems - {MESH_SYSTEM}):
        try:
            found += [{"system": name, **each} for each in await lister(client.unary, name)]
        except InvalidRequest:  # the system's state is in another cluster
            if system:
                raise
    return found


def _print(kind: str, sizes: tuple[str, ...], found: list[dict[str, Any]], output: str) -> None:
    if output == "json":
        click.echo(json.dumps({f"{kind}s": found}))
    elif found:
        rows = [(f"{each['system']}/{each['name']}", *(str(each[size]) for size in sizes)) for each in found]
        echo_table([title.upper() for title in (kind, *sizes)], rows)
    else:
        echo(f"no {kind}s at this node", err=True)

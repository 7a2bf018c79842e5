"""`crdtmesh state compare-and-set` and `crdtmesh state swap`: writes to linearizable registers."""

import json
from typing import Any

import click

from crdtmesh.cli.state.edits import expected_value, register_value
from crdtmesh.cli.support.client import (
    JsonCommand,
    client_command,
    fail,
    operation_id_option,
    parent_option,
    split_name,
    ttl_s,
)
from crdtmesh.cli.support.values import typed
from crdtmesh.sdk.entries.json_values import plain_json, shown
from crdtmesh.sdk.transport.refs import ActorRef
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.entries.swaps import Swapped

_ttl_option = click.option(
    "--ttl", metavar="TIME", help="Time to live, such as 90s or 15m, or never. Default: unchanged."
)


@click.command(name="compare-and-set", cls=JsonCommand)
@click.argument("key", metavar="[SYSTEM/]KEY")
@click.argument("expected", metavar="EXPECTED")
@click.argument("value", metavar="VALUE")
@_ttl_option
@operation_id_option
@parent_option
@client_command
async def compare_and_set(
    client: Client,
    *,
    output: str,
    key: str,
    expected: str,
    value: str,
    ttl: str | None,
    operation_id: str,
    parent: str,
) -> None:
    """Write a linearizable register if its current value is EXPECTED.

    crdtmesh state compare-and-set shops/seat-7 null anna

    Both values are JSON or plain text, and null means no value. If the current value differs, it is reported and the
    exit code is 1. The write needs a majority.
    """
    system, name = split_name(key)
    new = await register_value(client, ActorRef(system, name, parent), typed(value))
    old = await expected_value(client, ActorRef(system, name, parent), typed(expected))
    written = await client.state.compare_and_set(
        *(system, name, old, new),
        parent=parent,
        ttl=ttl_s(ttl),
        operation_id=operation_id,
    )
    if not written.applied:
        fail(f"{system}/{name} is {shown(written.value)}", output=output, outcome="not_applied")
    _tell(written, output)


@click.command(cls=JsonCommand)
@click.argument("key", metavar="[SYSTEM/]KEY")
@click.argument("value", metavar="VALUE")
@_ttl_option
@operation_id_option
@parent_option
@client_command
async def swap(
    client: Client, *, output: str, key: str, value: str, ttl: str | None, operation_id: str, parent: str
) -> None:
    """Write a linearizable register, and print its previous value.

    VALUE is JSON or plain text, and null means no value. The write needs a majority.
    """
    system, name = split_name(key)
    new = await register_value(client, ActorRef(system, name, parent), typed(value))
    written = await client.state.swap(system, name, new, parent=parent, ttl=ttl_s(ttl), operation_id=operation_id)
    _tell(written, output, is_previous=True)


def _tell(written: Swapped[Any], output: str, *, is_previous: bool = False) -> None:
    value, previous = plain_json(written.value), plain_json(written.previous)
    if output == "json":
        click.echo(json.dumps({"value": value, "previous": previous, "version": written.version}))
    else:
        click.echo(shown(written.previous if is_previous else written.value))

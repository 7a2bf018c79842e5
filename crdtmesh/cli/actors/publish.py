"""`crdtmesh publish`: sends a message to a topic."""

import json

import click

from crdtmesh.cli.actors.expires_option import expires_option
from crdtmesh.cli.support.client import JsonCommand, client_command, split_name
from crdtmesh.cli.support.store_level import write_option
from crdtmesh.cli.support.values import call_argument
from crdtmesh.errors import ConfigError
lazy from crdtmesh.sdk.client.client import Client


@click.command(cls=JsonCommand)
@click.argument("topic", metavar="[SYSTEM/]TOPIC")
@click.argument("argument", metavar="[VALUE]", required=False)
@click.option("--keep", is_flag=True, help="Store the message until each subscriber has acknowledged it.")
@click.option(
    "--operation-id", default="", metavar="ID", help="With --keep: stateful subscribers apply each ID only once."
)
@expires_option
@write_option
@client_command
async def command(
    client: Client,
    *,
    output: str,
    topic: str,
    argument: str | None,
    keep: bool,
    expires: str | None,
    operation_id: str,
    write: str | None,
) -> None:
    """Publish a message to the subscribers of a topic.

    Without --keep, only the subscribers that are connected now receive it.

    crdtmesh publish shop/orders '{"number": 7}' --keep

    VALUE is read as for crdtmesh invoke.
    """
    if operation_id and not (keep or write or expires):
        raise ConfigError("--operation-id identifies a durable message; add --keep")
    value = call_argument(argument)
    await client.publish(*split_name(topic), value, keep=keep, expires=expires, write=write, operation_id=operation_id)
    click.echo(json.dumps({"published": True}) if output == "json" else "published")

"""`crdtmesh subscriptions`: creates, reads and deletes named subscriptions."""

import contextlib
import json

import click

from crdtmesh.cli.support.client import client_command, fail, split_name
from crdtmesh.common.terminal_text import json_text, visible
from crdtmesh.sdk.entries.json_values import payload_json
lazy from crdtmesh.sdk.client.client import Client


@click.group()
def command() -> None:
    """Create, read and delete named subscriptions.

    Durable messages wait for a named subscription until one of its readers acknowledges them.
    """


@command.command()
@click.argument("topic", metavar="[SYSTEM/]TOPIC")
@click.argument("name")
@client_command
async def create(client: Client, *, output: str, topic: str, name: str) -> None:
    """Create a subscription, so that messages wait for a reader that starts later."""
    is_new = await client.create_subscription(*split_name(topic), name)
    click.echo(json.dumps({"created": is_new}) if output == "json" else "created" if is_new else "exists already")


@command.command()
@click.argument("topic", metavar="[SYSTEM/]TOPIC")
@click.argument("name")
@click.option("--count", type=click.IntRange(min=1), default=None, help="Stop after this many messages.")
@client_command
async def read(client: Client, *, output: str, topic: str, name: str, count: int | None) -> None:
    """Print and acknowledge the messages of a subscription, until interrupted."""
    async with contextlib.aclosing(client.subscribe(*split_name(topic), name=name)) as messages:
        async for message in messages:
            value = payload_json(message.value)
            line = {"value": value, "operation_id": message.operation_id}
            click.echo(json.dumps(line) if output == "json" else json_text(value))
            await message.accept()
            count = None if count is None else count - 1
            if count == 0:
                return


@command.command()
@click.argument("topic", metavar="[SYSTEM/]TOPIC")
@click.argument("name")
@client_command
async def delete(client: Client, *, output: str, topic: str, name: str) -> None:
    """Delete a subscription and the messages that wait for it."""
    if not await client.unsubscribe(*split_name(topic), name):
        fail(visible(f"{topic} has no subscription {name}"), output=output)
    click.echo(json.dumps({"deleted": True}) if output == "json" else "deleted")

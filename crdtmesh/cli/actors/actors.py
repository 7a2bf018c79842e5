"""`crdtmesh actors`: lists and manages actors, and spawns instances of templates."""

import contextlib
import dataclasses
import json

import click

from crdtmesh.cli.actors import check, migrate, rebuild
from crdtmesh.cli.support.client import client_command, split_name
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.common.terminal_text import json_text, visible
from crdtmesh.sdk.entries.json_values import payload_json
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.subscriptions import ChannelMessage


@click.group(name="actors")
def command() -> None:
    """List, spawn, stop, delete, rebuild or migrate actors; check a release; subscribe to a topic."""


@command.command(name="list")
@click.argument("system", default="")
@click.option("--instances", is_flag=True, help="List the instances of templates instead.")
@client_command
async def list_actors(client: Client, *, output: str, system: str, instances: bool) -> None:
    """List the actors of a system, or of all systems."""
    system = system.removesuffix("/")  # accept `SYSTEM/`, as `state list` does
    if instances:
        found = await client.instances(system)
        if output == "json":
            click.echo(json.dumps({"instances": [each._asdict() for each in found]}))
        else:
            echo_table(("ACTOR", "PARENT"), [(str(each), each.parent) for each in found])
        return
    actors = await client.actors(system)
    if output == "json":
        click.echo(json.dumps({"actors": [dataclasses.asdict(actor) for actor in actors]}))
        return
    if system and not actors:
        click.echo(f"no actors in system {visible(system)}", err=True)
    rows = [
        (f"{actor.system}/{actor.name}", actor.state_type or "-", ",".join(actor.actions), ",".join(actor.nodes))
        for actor in actors
    ]
    echo_table(("ACTOR", "STATE", "ACTIONS", "NODES"), rows)


def _bare(context: click.Context, parameter: click.Parameter, names: tuple[str, ...]) -> tuple[str, ...]:
    """Rejects `SYSTEM/NAME`, which would create an instance with a slash in its name that no call would reach."""
    for name in names:
        if "/" in name:
            raise click.BadParameter(
                f"{name!r:.64} has a slash; give the system with the template, as in SYSTEM/TEMPLATE NAME"
            )
    return names


@command.command(name="spawn")
@click.argument("template", metavar="[SYSTEM/]TEMPLATE")
@click.argument("names", metavar="NAME...", nargs=-1, required=True, callback=_bare)
@click.option(
    "--revision",
    type=click.IntRange(min=0),
    default=0,
    help=("Start the instance from this earlier revision of its state."),
)
@client_command
async def spawn(client: Client, *, output: str, template: str, names: tuple[str, ...], revision: int) -> None:
    """Create instances of a template. Later calls can omit the template."""
    system, parent = split_name(template)
    await client.spawn(system, *names, parent=parent, revision=revision)
    click.echo(json.dumps({"spawned": list(names)}) if output == "json" else f"spawned {len(names)}")


@command.command(name="delete")
@click.argument("actor", metavar="[SYSTEM/]ACTOR")
@click.option("--parent", default="", metavar="TEMPLATE", help="The template, for an instance that was not spawned.")
@client_command
async def delete(client: Client, *, output: str, actor: str, parent: str) -> None:
    """Delete an actor's state. A later call starts with an empty state."""
    system, name = split_name(actor)
    (found,) = await client.delete(system, name, parent=parent)
    click.echo(json.dumps({"found": found}) if output == "json" else "deleted" if found else "nothing to delete")


@command.command(name="stop")
@click.argument("actor", metavar="[SYSTEM/]ACTOR")
@click.option("--parent", default="", metavar="TEMPLATE", help="The template, for an instance that was not spawned.")
@client_command
async def stop(client: Client, *, output: str, actor: str, parent: str) -> None:
    """Passivate an actor on all nodes. Its timers pause until its next call."""
    system, name = split_name(actor)
    (stopped,) = await client.stop(system, name, parent=parent)
    click.echo(json.dumps({"stopped": stopped}) if output == "json" else "stopped" if stopped else "not in memory")


command.add_command(rebuild.command)
command.add_command(check.command)
command.add_command(migrate.command)


@command.command(name="subscribe")
@click.argument("topic", metavar="[SYSTEM/]TOPIC")
@click.option("--count", type=click.IntRange(min=1), default=None, help="Exit after this many messages.")
@client_command
async def subscribe(client: Client, *, output: str, topic: str, count: int | None) -> None:
    """Print the messages of a topic until interrupted."""
    system, name = split_name(topic)
    async with contextlib.aclosing(client.subscribe(system, name)) as messages:
        async for message in messages:
            _echo_message(message, as_json=output == "json")
            count = None if count is None else count - 1
            if count == 0:
                return


def _echo_message(message: ChannelMessage, *, as_json: bool) -> None:
    sender = f"{message.publisher.system}/{message.publisher.name}"
    if as_json:
        line = {"value": payload_json(message.value), "publisher": sender, "lagged": message.lagged}
        click.echo(json.dumps(line))
        return
    if message.lagged:
        click.echo(f"missed {message.lagged} messages", err=True)
    echo(f"{sender}  {json_text(payload_json(message.value))}")

"""`crdtmesh history`: prints the events of an actor, one per line."""

import contextlib
import json
from typing import Any

import click

from crdtmesh.cli.support.client import client_command, split_name
from crdtmesh.cli.support.padded_columns import echo
from crdtmesh.cli.support.values import message_fields
from crdtmesh.common.terminal_text import json_text, visible
from crdtmesh.sdk.entries.json_values import payload_json
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.entries.history import HistoryEvent


@click.command(name="history")
@click.argument("actor", metavar="[SYSTEM/]ACTOR")
@click.option("--parent", default="", metavar="TEMPLATE", help="The template of an instance that was not spawned.")
@click.option("--after", type=click.IntRange(min=0), default=0, help="Show only events after this sequence number.")
@click.option("--follow", "-f", is_flag=True, help="Keep showing new events until interrupted.")
@client_command
async def command(client: Client, *, output: str, actor: str, parent: str, after: int, follow: bool) -> None:
    """Show an actor's event history.

    Prints one line for each event: sequence number, time, caller, action and event. Only actors that are declared with
    history= have events.
    """
    system, name = split_name(actor)
    messages = message_fields(client)
    is_empty = True
    async with contextlib.aclosing(client.history(system, name, parent=parent, after=after, follow=follow)) as events:
        async for event in events:
            is_empty = False
            _echo(event, await messages.add(payload_json(event.value)), as_json=output == "json")
    if is_empty and output != "json":
        where = f" after number {after}" if after else ""
        click.echo(f"{visible(system)}/{visible(name)} has no events{where}; actors with history= keep them", err=True)


def _echo(event: HistoryEvent, value: Any, *, as_json: bool) -> None:
    if as_json:
        fields = {**event._asdict(), "at": event.at.isoformat(timespec="milliseconds"), "value": value}
        click.echo(json.dumps(fields))
        return
    at = event.at.astimezone().isoformat(sep=" ", timespec="seconds")
    what = f"{visible(event.action)}: {visible(event.name)}" if event.name else visible(event.action)
    said = "" if event.value is None else f" {json_text(value)}"
    echo(f"{event.place}  {at}  {visible(event.caller) or '-'}  {what}{said}")

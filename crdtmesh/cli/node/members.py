"""`crdtmesh members`: the membership table as one node sees it, and the removal of a node that is gone."""

from __future__ import annotations

import dataclasses
import datetime as dt
import json
from typing import TYPE_CHECKING, Final

import click

from crdtmesh.cli.support.client import DefaultGroup, client_command
from crdtmesh.cli.support.tables import echo, echo_table

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client


_FORCED: Final = (
    "by force: updates that a majority has acknowledged are lost if no node that stays has them; if the others run on "
    "elsewhere, both sides go on without each other"
)


@click.group(name="members", cls=DefaultGroup, default="list")
def command() -> None:
    """List the members of the mesh, or remove one that will not come back."""


@command.command(name="list")
@client_command
async def list_members(client: Client, *, output: str) -> None:
    """List the members of the mesh; what `crdtmesh members` alone does."""
    members, cluster = await client.members(), (await client.status()).cluster
    if output == "json":
        click.echo(json.dumps({"cluster": cluster, "members": [dataclasses.asdict(member) for member in members]}))
        return
    rows = [
        (
            member.name,
            member.state,
            member.address,
            "yes" if member.is_linked else "no",
            str(member.incarnation),
            _clock(member.heard_at_ms),
            cluster,
        )
        for member in members
    ]
    echo_table(("NAME", "STATE", "GOSSIP", "LINKED", "INCARNATION", "HEARD", "CLUSTER"), rows)


def _clock(at_ms: int) -> str:
    at = dt.datetime.fromtimestamp(at_ms // 1000, dt.UTC).astimezone()
    return f"{at:%Y-%m-%d %H:%M:%S}" if at_ms else "-"


@command.command()
@click.argument("name")
@click.option("--force", is_flag=True, help="Also while it is alive, or no majority of the voters answers.")
@client_command
async def remove(client: Client, *, output: str, name: str, force: bool) -> None:
    """Take a node that will not come back off the voter lists.

    Majorities count without it from then on, and no member shows it any more. A node that is alive is refused: have it
    leave by itself. So is a removal while no majority of the voters answers, unless there are two. One that does come
    back catches up, and counts again.
    """
    if force:
        click.echo(_FORCED, err=True)
    systems = await client.remove_member(name, force=force)
    if output == "json":
        click.echo(json.dumps({"removed": bool(systems), "systems": systems}))
    else:
        echo(f"{name} counts no more in: {', '.join(systems)}" if systems else f"{name} is on no voter list")

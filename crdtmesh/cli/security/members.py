"""`crdtmesh members`: the membership table as one node sees it, and the removal of a node that is gone."""

import contextlib
import dataclasses
import json
from typing import Final

import click

from crdtmesh.cli.security import revoke
from crdtmesh.cli.support.absent_members import local_time
from crdtmesh.cli.support.client import DefaultGroup, client_command
from crdtmesh.cli.support.padded_columns import echo, echo_table
lazy from crdtmesh.node.warnings.catalog import Condition
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.errors import CallError

_FORCED: Final = (
    "forced removal: acknowledged updates that no remaining node has are lost; if the removed nodes "
    "are still running elsewhere, both sides continue as separate clusters"
)
_STOCK: Final = "if it held stock in a BoundedCounter, free that with crdtmesh state reclaim"


@click.group(name="members", cls=DefaultGroup, default="list")
def command() -> None:
    """List the cluster's members, or remove or lock out a member."""


command.add_command(revoke.command)


@command.command(name="list")
@client_command
async def list_members(client: Client, *, output: str) -> None:
    """List the cluster's members. This is the default subcommand."""
    members, cluster = await client.members(), (await client.status()).cluster
    if output == "json":
        click.echo(json.dumps({"cluster": cluster, "members": [dataclasses.asdict(member) for member in members]}))
        return
    rows = [
        (
            member.name,
            member.state,
            member.address or "-",
            "yes" if member.is_linked else "no",
            str(member.incarnation),
            local_time(member.heard_at_ms) if member.heard_at_ms else "-",
            cluster,
        )
        for member in members
    ]
    echo_table(("NAME", "STATE", "GOSSIP", "LINKED", "INCARNATION", "HEARD", "CLUSTER"), rows)


@command.command()
@click.argument("name")
@click.option("--force", is_flag=True, help="Remove it even if it is alive or no majority of the voters responds.")
@client_command
async def remove(client: Client, *, output: str, name: str, force: bool) -> None:
    """Remove a node that will not return from the voter lists.

    The node no longer counts toward a majority or appears in the member list. The removal is rejected if the node is
    alive: use crdtmesh leave there instead. It is also rejected if no majority of the voters responds, unless there are
    only two. If a removed node returns, it catches up and becomes a voter again. To prevent that, use revoke.

    Its rights in bounded counters stay with it until you run crdtmesh state reclaim.
    """
    if force:
        click.echo(_FORCED, err=True)
    systems = await client.remove_member(name, force=force)
    await _warn_if_incomplete(client, name)
    if output == "json":
        click.echo(json.dumps({"removed": bool(systems), "systems": systems}))
    else:
        echo(
            f"{name} was removed from the voters of: {', '.join(systems)}" if systems else f"{name} is on no voter list"
        )
        click.echo(_STOCK, err=True)


async def _warn_if_incomplete(client: Client, name: str) -> None:

    warning = Condition.COPY_INCOMPLETE.says(name=name)
    with contextlib.suppress(CallError):  # the removal has succeeded, and the node has logged the warning
        if warning in (await client.status()).warnings:
            click.echo(f"warning: {warning}", err=True)

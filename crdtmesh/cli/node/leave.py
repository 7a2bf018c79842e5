"""`crdtmesh leave`: the node hands its state over, leaves the voters, and stops."""

import json

import click

from crdtmesh.cli.support.client import client_command
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.errors import CallTimeout


@click.command()
@click.option("--force", is_flag=True, help="Leave even with writes that no other member has, and accept their loss.")
@client_command
async def command(client: Client, *, output: str, force: bool) -> None:
    """Leave the mesh gracefully and stop the node.

    The node stops once a voter has all of its writes. That may take longer than --timeout; the node then continues by
    itself, also after SIGTERM.

    A node that cannot pass its writes on refuses to leave, and keeps serving. A cluster's only member may leave.
    """
    try:
        await client.leave(force=force)
    except CallTimeout as error:
        message = (
            "the node is still handing its state over; it stops by itself once a voter has all of it. Keep its data "
            "until it has exited with code 0"
        )
        raise CallTimeout(message, outcome=error.outcome) from None
    click.echo(json.dumps({"left": True}) if output == "json" else "the node has left the mesh and stops")

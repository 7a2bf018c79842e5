"""`crdtmesh sync`: waits until the connected node has every member's earlier writes."""

import dataclasses
import json
import time
from typing import Final

import click

from crdtmesh.cli.support.absent_members import local_time
from crdtmesh.cli.support.client import client_command, fail
from crdtmesh.cli.support.padded_columns import echo
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.sync import missing_in
lazy from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import Member, SyncRequest, SyncResponse

# How long the node waits before it reports its progress.
_STEP_MS: Final = 1_000


@click.command(name="sync")
@client_command
async def command(client: Client, *, output: str) -> None:
    """Wait until the node has every member's earlier writes.

    Run it at the node where you will read the results. It waits for all members, whether or not they vote. They need
    not be present at the same time. After --timeout it names the missing members, and exits with 1.
    """
    response = await _follow(client, shows_progress=output != "json")
    if output == "json":
        missing = [dataclasses.asdict(member) for member in missing_in(response)]
        click.echo(json.dumps({"is_complete": response.complete, "done": list(response.done), "missing": missing}))
    elif response.complete:
        echo(f"this node has the earlier writes of {', '.join(response.done) or 'all members'}")
    else:
        for member in response.missing:
            echo(f"{member.name}: {_state(member)}")
    if not response.complete:
        names = ", ".join(member.name for member in response.missing)
        fail(f"this node may lack writes of {names}" if names else response.problem, output=output, code="timeout")


async def _follow(client: Client, *, shows_progress: bool) -> SyncResponse:
    """Returns the last response. Meanwhile it prints each change of a member's state on standard error."""
    until_s, token = time.monotonic() + client.timeout, ""
    shown: dict[str, str] = {}
    while True:
        wait_ms = max(1, min(_STEP_MS, round((until_s - time.monotonic()) * 1000)))
        response: SyncResponse = await client.unary("Cluster.Sync", SyncRequest(token=token, wait_ms=wait_ms))
        if response.complete or time.monotonic() >= until_s:
            return response
        states = {**dict.fromkeys(response.done, "done"), **{each.name: _state(each) for each in response.missing}}
        for name, state in sorted(states.items() - shown.items()) if shows_progress else ():
            echo(f"{name}: {state}", err=True)
        token, shown = response.token, states


def _state(member: Member) -> str:
    if member.linked:
        return "connected, and has yet to deliver its writes"
    heard = f"last heard at {local_time(member.heard_at_ms)}" if member.heard_at_ms else "no contact recorded"
    stopped = ", when it stopped" if member.heard_at_ms and member.state == "left" else ""
    return f"{heard}{stopped}, and may have unsent writes"

"""`crdtmesh job`: the state and the outcome of a job."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import click

from crdtmesh.cli.support.client import client_command
from crdtmesh.cli.support.node_types import types_for
from crdtmesh.common.terminal_text import json_text, visible
from crdtmesh.sdk.entries.json_values import payload_json, unknown_type

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client


@click.command()
@click.argument("job_id", metavar="ID")
@click.option("--follow", "is_followed", is_flag=True, help="Show its progress, and its answer when it has one.")
@click.option("--cancel", "is_cancelled", is_flag=True, help="End it, wherever it runs.")
@client_command
async def command(client: Client, *, output: str, job_id: str, is_followed: bool, is_cancelled: bool) -> None:
    """Show how far a job is, or its answer; cancel it.

    crdtmesh submit prints the ID. The answer is JSON. The exit code is 1 if the job has failed, or was cancelled.
    """
    job: Any = client.job(job_id)
    if is_cancelled:
        await job.cancel()
    elif is_followed:
        await follow(client, job, output=output)
        return
    status = await job.status()
    phase = "cancelled" if getattr(status.error, "reason", "") == "cancelled" and is_cancelled else status.phase
    if phase == "done":
        await _answer(client, job, output=output)
    elif phase == "failed":
        raise status.error
    elif output == "json":
        told = {"fraction": status.step.fraction, "text": status.step.text, "node": status.node}
        click.echo(json.dumps({"id": job_id, "phase": phase, **told}))
    else:
        step = f": {visible(str(status.step))}" if phase == "running" else ""
        click.echo(f"{phase} at {status.node}{step}")


async def follow(client: Client, job: Any, *, output: str) -> None:
    """Prints the progress of a job beside the output, and then its answer."""
    async for step in job.progress():
        click.echo(visible(str(step)), err=True)
    await _answer(client, job, output=output)


async def _answer(client: Client, job: Any, *, output: str) -> None:
    answer = await job.result()
    type_url = unknown_type(answer)
    shown = payload_json(answer, await types_for(client, type_url) if type_url else None)
    click.echo(json.dumps({"id": job.id, "phase": "done", "answer": shown}) if output == "json" else json_text(shown))

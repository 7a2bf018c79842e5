"""`crdtmesh job`: the state and the outcome of a job."""

import json
from typing import Any

import click

from crdtmesh.cli.support.client import client_command, fail
from crdtmesh.cli.support.values import message_fields
from crdtmesh.common.terminal_text import json_text, visible
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.jobs import JobStep, ask, error_in
lazy from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import JobRequest


@click.command()
@click.argument("job_id", metavar="ID")
@click.option("--follow", "is_followed", is_flag=True, help="Show its progress, and then its result.")
@click.option("--cancel", "is_cancelled", is_flag=True, help="Cancel it, wherever it runs.")
@click.option("--retry", "is_retried", is_flag=True, help="Start a failed job again.")
@client_command
async def command(
    client: Client, *, output: str, job_id: str, is_followed: bool, is_cancelled: bool, is_retried: bool
) -> None:
    """Show a job's progress or result; cancel or retry it.

    crdtmesh submit prints the ID. The result is JSON. The exit code is 1 if the job has failed or was cancelled.
    """
    if is_cancelled and is_retried:
        raise click.UsageError("--cancel and --retry exclude each other")
    job: Any = client.job(job_id)
    if is_retried and not await job.retry():
        fail(f"job {job_id} was not started again, because it is not a dead letter", output=output)
    if is_followed and not is_cancelled:
        await follow(client, job, output=output)
        return
    state = await ask(job, JobRequest(id=job_id, cancel=is_cancelled))
    phase, error = state.phase, error_in(state) if state.phase == "failed" else None
    if is_cancelled and getattr(error, "reason", "") == "cancelled":
        phase, error = "cancelled", None
    elif is_cancelled and phase in ("done", "failed") and output != "json":
        click.echo(f"job {visible(job_id)} was not cancelled, because it had already ended", err=True)
    if error is not None:
        if state.traceback and output != "json":
            click.echo(f"attempt {state.attempt} at {visible(state.node)}:", err=True)
            click.echo("\n".join(map(visible, state.traceback.splitlines())), err=True)
        raise error
    if phase == "done":
        await _answer(client, job, output=output)
    elif output == "json":
        details = {"fraction": state.fraction, "text": state.text, "node": state.node, "attempt": state.attempt}
        click.echo(json.dumps({"id": job_id, "phase": phase, **details}))
    else:
        step = f": {visible(str(JobStep(state.fraction, state.text)))}" if phase == "running" else ""
        click.echo(f"{phase} at {state.node}{step}")


async def follow(client: Client, job: Any, *, output: str) -> None:
    """Prints the progress of a job to standard error, and then its result."""
    async for step in job.progress():
        click.echo(visible(str(step)), err=True)
    await _answer(client, job, output=output)


async def _answer(client: Client, job: Any, *, output: str) -> None:
    answer = await job.result()
    shown = await message_fields(client).result_json(answer)
    click.echo(json.dumps({"id": job.id, "phase": "done", "answer": shown}) if output == "json" else json_text(shown))

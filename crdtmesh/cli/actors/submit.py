"""`crdtmesh submit`: submits a job."""

import json
import shlex

import click

from crdtmesh.cli.actors.job import follow
from crdtmesh.cli.support.client import JsonCommand, client_command, seconds, split_name
from crdtmesh.cli.support.due_times import at_option, delay_option, parse_due
from crdtmesh.cli.support.store_level import write_option
from crdtmesh.cli.support.values import call_argument
from crdtmesh.common.terminal_text import visible
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.jobs import ask, error_in
lazy from crdtmesh.sdk.errors import Forbidden, UnknownJob
lazy from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import JobRequest


@click.command(cls=JsonCommand)
@click.argument("actor", metavar="[SYSTEM/]ACTOR")
@click.argument("action")
@click.argument("argument", metavar="[VALUE]", required=False)
@click.option("--id", "job_id", default="", help="An ID of your choice. The same ID always refers to the same job.")
@click.option("--priority", type=int, default=0, help="Jobs with a higher priority start first. Default: 0.")
@click.option("--result-ttl", metavar="TIME", help="How long the result is stored: 12h, 7d. Default: a day.")
@click.option("--job-timeout", metavar="TIME", help="How long one attempt may take. Default: no limit.")
@at_option
@delay_option
@write_option
@click.option("--parent", default="", metavar="TEMPLATE", help="The actor's template, if it is an instance.")
@click.option("--follow", "is_followed", is_flag=True, help="Show its progress, and then its result.")
@client_command
async def command(  # noqa: PLR0913 - one for each option
    client: Client,
    *,
    output: str,
    actor: str,
    action: str,
    argument: str | None,
    job_id: str,
    priority: int,
    result_ttl: str | None,
    job_timeout: str | None,
    at: str | None,
    delay: str | None,
    write: str | None,
    parent: str,
    is_followed: bool,
) -> None:
    """Submit a job: a call whose result is stored.

    Prints the ID of the job. crdtmesh job ID shows its progress or result at any node.

    crdtmesh submit media/render encode film.mov

    VALUE is read as for crdtmesh invoke.
    """
    system, name = split_name(actor)
    value = call_argument(argument)
    time, delay_s = parse_due(at, delay)
    ttl_s = None if result_ttl is None else seconds("--result-ttl", result_ttl)
    timeout_s = None if job_timeout is None else seconds("--job-timeout", job_timeout)
    failure = await _earlier_failure(client, job_id) if job_id else None
    job = await client.submit(
        system,
        name,
        action,
        value,
        parent=parent,
        job_id=job_id,
        priority=priority,
        result_ttl=ttl_s,
        timeout=timeout_s,
        at=time,
        delay=delay_s,
        write=write,
    )
    if failure is not None:
        advice = f"; to run it again: crdtmesh job {shlex.quote(job_id)} --retry"
        ending, advice = ("was cancelled", "; use a new ID") if failure == "cancelled" else ("has failed", advice)
        click.echo(visible(f"job {job_id} {ending}, and was not started again{advice}"), err=True)
    if is_followed:
        await follow(client, job, output=output)
    else:
        click.echo(json.dumps({"id": job.id}) if output == "json" else job.id)


async def _earlier_failure(client: Client, job_id: str) -> str | None:
    """Returns the reason, which may be empty, if a job with this id has failed already; otherwise None."""
    try:
        state = await ask(client.job(job_id), JobRequest(id=job_id, at_once=True))
    except UnknownJob, Forbidden:
        return None
    return getattr(error_in(state), "reason", "") if state.phase == "failed" else None

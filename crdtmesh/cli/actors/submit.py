"""`crdtmesh submit`: a job."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import click

from crdtmesh.cli.actors.job import follow
from crdtmesh.cli.support.client import JsonCommand, client_command, split_name
from crdtmesh.cli.support.values import typed
from crdtmesh.errors import ConfigError

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client


@click.command(cls=JsonCommand)
@click.argument("actor", metavar="[SYSTEM/]ACTOR")
@click.argument("action")
@click.argument("argument", metavar="[VALUE]", required=False)
@click.option("--id", "job_id", default="", help="Of your choice: the same ID again is the same job.")
@click.option("--result-ttl", metavar="TIME", help="Keep its answer for so long: 12h, 7d. Default: a day.")
@click.option("--job-timeout", metavar="TIME", help="How long it may take. Default: as long as it does.")
@click.option("--follow", "is_followed", is_flag=True, help="Show its progress, and its answer when it has one.")
@client_command
async def command(  # noqa: PLR0913 - one for each option
    client: Client,
    *,
    output: str,
    actor: str,
    action: str,
    argument: str | None,
    job_id: str,
    result_ttl: str | None,
    job_timeout: str | None,
    is_followed: bool,
) -> None:
    """Call an action whose answer is kept, however long it takes.

    Prints the ID of the job, by which crdtmesh job shows what became of it, at any node.

    crdtmesh submit media/render encode film.mov

    VALUE is as of crdtmesh invoke.
    """
    from crdtmesh.wire.payloads import NULL, PayloadError

    system, name = split_name(actor)
    value = None if argument is None else typed(argument)
    if value is None and argument is not None:
        value = NULL
    try:
        job = await client.submit(
            system, name, action, value, job_id=job_id, result_ttl=result_ttl, timeout=job_timeout
        )
    except PayloadError:
        raise
    except ValueError as error:
        raise ConfigError(str(error)) from None
    if is_followed:
        await follow(client, job, output=output)
    else:
        click.echo(json.dumps({"id": job.id}) if output == "json" else job.id)

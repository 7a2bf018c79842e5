"""`crdtmesh actors check`: compares a release with the running mesh before it is deployed."""

import contextlib
import dataclasses
import json
import sys

import click

from crdtmesh.cli.support.client import client_command
from crdtmesh.cli.support.padded_columns import echo
from crdtmesh.cli.support.progress import Progress
from crdtmesh.sdk.errors import DefinitionError
lazy from crdtmesh.sdk.actors.loading import load_system
lazy from crdtmesh.sdk.actors.schemas.release_check import Finding, ReleaseCheck
lazy from crdtmesh.sdk.actors.system import System
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.releases import release_pages
lazy from crdtmesh.sdk.host.host_session import registration


def _loaded(context: click.Context, parameter: click.Parameter, text: str) -> System:
    """Imports the release before the event loop starts, as a host does. What it prints stays out of the report."""
    try:
        with contextlib.redirect_stdout(sys.stderr):
            return load_system(text)
    except DefinitionError as error:
        raise click.BadParameter(str(error)) from None


@click.command(name="check")
@click.argument("system", metavar="MODULE:SYSTEM", callback=_loaded)
@click.option("--ignore", multiple=True, metavar="ACTOR", help="An actor that another program hosts. Repeatable.")
@client_command
async def command(client: Client, *, output: str, system: System, ignore: tuple[str, ...]) -> None:
    """Check a new release against the running mesh, without changing anything.

    It reports definitions that the mesh would refuse, states and queued work that the release cannot read, and actors
    that have state or work but are not declared. It lists what it could not check. The exit code is 1 if the release is
    unsafe.
    """
    check, progress = ReleaseCheck(system), Progress("states and tasks checked", None, output)
    with contextlib.redirect_stdout(sys.stderr), contextlib.closing(progress):
        async for page in release_pages(client, registration(system)):
            for message in page.refusals:
                check.add_refusal(message)
            for item in page.items:
                if (item.actor.parent or item.actor.name) not in ignore:
                    check.check(item)
            progress.show(check.states + check.tasks)
    unchecked = [*check.unchecked, *(f"the actor {name}, which --ignore names" for name in ignore)]
    is_safe = not any(finding.is_unsafe for finding in check.findings)
    if output == "json":
        findings = [{**dataclasses.asdict(each), "unsafe": each.is_unsafe} for each in check.findings]
        counts = {"states": check.states, "tasks": check.tasks}
        click.echo(json.dumps({"safe": is_safe, **counts, "findings": findings, "unchecked": unchecked}))
    else:
        for finding in check.findings:
            echo(_line(system.name, finding))
        for each in unchecked:
            echo(f"not checked: {each}")
        echo(f"{'safe' if is_safe else 'unsafe'} to deploy (states: {check.states:,}, queued work: {check.tasks:,})")
    if not is_safe:
        raise SystemExit(1)


def _line(system: str, finding: Finding) -> str:
    if finding.problem == "refused":
        return f"error: the mesh would refuse the release: {finding.message}"
    subject = f"{system}/{finding.actor} {finding.action}".rstrip()
    if finding.instance:
        subject += f", instance {finding.instance!r}"
    if finding.count > 1:
        subject += f" and {finding.count - 1:,} more"
    return f"{'error' if finding.is_unsafe else 'warning'}: {subject}: {finding.message}"

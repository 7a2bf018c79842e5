"""`crdtmesh import`: copies the data of another system into the running mesh."""

import json
from contextlib import closing
from pathlib import Path

import click

from crdtmesh.cli.support.client import client_command, fail
from crdtmesh.cli.support.options import load_config
from crdtmesh.cli.support.padded_columns import echo
from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.common.terminal_text import visible
from crdtmesh.errors import ConfigError
lazy from crdtmesh.cli.state.spawn_import.passes import run_import
lazy from crdtmesh.cli.state.spawn_import.plan import ParentRule, Plan
lazy from crdtmesh.sdk.client.client import Client


@click.group(name="import")
def command() -> None:
    """Import the states of Spawn's actors."""


@command.command(name="spawn")
@click.argument("url")
@click.option(
    "--parent",
    "parents",
    multiple=True,
    metavar="PATTERN=TEMPLATE",
    help="The matching rows are instances of TEMPLATE. PATTERN= exempts named actors. May be repeated.",
)
@click.option("--skip", "skips", multiple=True, metavar="PATTERN", help="Leave out the matching rows. May be repeated.")
@click.option("--dry-run", is_flag=True, help="Check the rows, count them by system and type, and write nothing.")
@click.option("--storage-key-file", type=click.Path(path_type=Path), help="Instead of $SPAWN_STATESTORE_KEY.")
@click.option("--store-password-file", type=click.Path(path_type=Path), help="Instead of $PROXY_DATABASE_SECRET.")
@client_command
async def spawn(
    client: Client,
    *,
    output: str,
    url: str,
    parents: tuple[str, ...],
    skips: tuple[str, ...],
    dry_run: bool,
    **files: Path | None,
) -> None:
    """Copy the actors' states from Spawn's PostgreSQL or MariaDB database.

    crdtmesh import spawn postgresql://admin@db/eigr-functions-db --parent shop.CartState=cart

    Stop Spawn's proxies first. Import before you start the hosts, and again afterwards to spawn the instances. The
    command only reads the database, and never overwrites a state. It exits with 1 if a row could not be imported.

    A PATTERN is a state's type, an actor's NAME or SYSTEM/NAME with the wildcards * and ?, or id:NUMBER for one row.
    """
    database = _database(url)
    with closing(Plan([ParentRule.parse(text) for text in parents], skips)) as plan:
        report = await run_import(client, load_config(files), database, plan, is_dry_run=dry_run, output=output)
    if output == "json":
        click.echo(json.dumps(report.as_json()))
    else:
        for line in report.lines():
            echo(visible(line))
    if failed := report.counts["failed"]:
        fail(f"{failed:,} of {plan.rows:,} rows can't be imported", output=output)


def _database(url: str) -> DatabaseUrl:
    if "://" not in url:
        raise ConfigError("URL: expected postgresql://USER@HOST/DATABASE or mariadb://USER@HOST/DATABASE")
    try:
        return DatabaseUrl.parse(url)
    except ValueError as error:
        raise ConfigError(f"URL: {error}") from None

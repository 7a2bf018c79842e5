"""`crdtmesh table formats`: shows and corrects what the writers of a table have declared about its fields."""

import json

import click

from crdtmesh.cli.support.client import client_command, fail, split_name
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.errors import ConfigError
lazy from crdtmesh.common.row_schemas import Schema, formats_in
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.entries.many_updates import table_formats, update_many
lazy from crdtmesh.sdk.entries.sizes import declarations_of


@click.command(name="formats")
@click.argument("name", metavar="[SYSTEM/]TABLE")
@click.option(
    "--set",
    "changes",
    multiple=True,
    metavar="FIELD=FORMAT",
    help="Declare the format of a stored field, or of a path such as lines[].price: decimal, time or text. May be "
    "repeated.",
)
@client_command
async def show_formats(client: Client, *, output: str, name: str, changes: tuple[str, ...]) -> None:
    """Show or correct the declared formats of a table's fields.

    crdtmesh table formats inn/lines --set price=decimal

    SQL compares decimals and times by value. No row is changed. A program that still declares another format restores
    it when it next connects.
    """
    system, table = split_name(name)
    given = {field.strip(): kind.strip() for field, _, kind in (each.rpartition("=") for each in changes)}
    if "" in given:
        raise ConfigError("--set: expected FIELD=FORMAT, as in price=decimal")
    try:
        declaration = table_formats(table, given)
    except ValueError as error:
        raise ConfigError(f"--set: {error}") from None
    if given:
        await update_many(client.unary, system, [], formats=declaration)
    schemas = await declared_schemas(client, system, table)
    if not given.keys() <= schemas.keys():  # previous release: its nodes ignore declarations
        fail("this node does not store formats; upgrade it", output=output, outcome="not_applied")
    formats = formats_in(schemas)
    defaults = {field: schema["default"] for field, schema in schemas.items() if "default" in schema}
    if output == "json":
        click.echo(json.dumps({"formats": formats, "defaults": defaults}))
    elif fields := sorted({*formats, *defaults}):
        shown = {field: json.dumps(value, ensure_ascii=False) for field, value in defaults.items()}
        rows = [(field, formats.get(field, ""), shown.get(field, "")) for field in fields]
        echo_table(("FIELD", "FORMAT", "DEFAULT"), rows)
    else:
        echo(f"{system}/{table} has no declared formats at this node")


async def declared_schemas(client: Client, system: str, table: str) -> dict[str, Schema]:
    """Returns the stored schema of each declared field of a table."""
    return (await declarations_of(client.unary, system)).get(table, {})

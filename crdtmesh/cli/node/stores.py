"""`crdtmesh stores`: the stores of a cluster in a database. The commands need no running node."""

import datetime as dt
import json
from collections.abc import Mapping
from typing import Any

import click

from crdtmesh.cli.support.client import DefaultGroup
from crdtmesh.cli.support.options import directory_options, format_option, load_config
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.config.settings import how_to_set
from crdtmesh.errors import ConfigError
lazy from crdtmesh.node.data.store_access import DATABASE_NOTE, DatabaseNote, sql_options
lazy from crdtmesh.persistence.row_codec import key_ids_in
lazy from crdtmesh.persistence.sql import unheld
lazy from crdtmesh.persistence.sql.store import SqlOptions
lazy from crdtmesh.persistence.sql.unheld import delete_named


@click.group(name="stores", cls=DefaultGroup, default="list")
def command() -> None:
    """List or delete the stores in a database, or accept the loss of a store."""


@command.command(name="list")
@directory_options
@format_option
def list_stores(output: str, **options: object) -> None:
    """List the cluster's stores in the database of --store. This is the default subcommand."""
    listing = unheld.list_stores(_database(options))
    stores: list[dict[str, Any]] = [
        {
            "node": row.node,
            "pool": row.pool,
            "is_held": row in listing.held,
            "keys": key_ids_in(row.encryption),
            "used_at_ms": row.renewed_ms,
        }
        for row in sorted(listing.rows, key=lambda row: row.node)
    ]
    if output == "json":
        click.echo(json.dumps({"stores": stores}))
    else:
        echo_table(("NODE", "POOL", "HELD", "KEYS", "LAST USED"), [_cells(store) for store in stores])


def _cells(store: Mapping[str, Any]) -> tuple[str, ...]:
    used_at = dt.datetime.fromtimestamp(store["used_at_ms"] // 1000, dt.UTC).astimezone()
    held = "yes" if store["is_held"] else "no"
    return store["node"], store["pool"] or "-", held, ",".join(store["keys"]), f"{used_at:%Y-%m-%d %H:%M:%S}"


@command.command()
@click.argument("node")
@directory_options
@click.option("--force", is_flag=True, help="Confirm that updates which only this store has are lost.")
@format_option
def delete(node: str, force: bool, output: str, **options: object) -> None:
    """Delete the store of a node that will not return. A store that is in use is refused.

    If the node is a voter, remove it first with crdtmesh members remove.
    """
    database = _database(options)
    if not force:
        raise ConfigError("updates that only this store has would be lost; back it up if in doubt, then add --force")
    delete_named(database, node)
    if output == "json":
        click.echo(json.dumps({"deleted": node}))
    else:
        echo(f"the store of node {node} was deleted")


@command.command(name="accept-loss")
@directory_options
@format_option
def accept_loss(output: str, **options: object) -> None:
    """Let a node start empty although its store has vanished from the database.

    It removes the record of that store from the node's data directory, and does not touch the database. The node then
    catches up with its peers, as after the loss of a disk.
    """
    directory = load_config(options).data_path
    note = DatabaseNote.read(directory)
    if note is None:
        raise ConfigError(f"{directory} has no record of a store in a database; name the node's by --data-dir")
    try:
        (directory / DATABASE_NOTE).unlink()
    except OSError as error:
        raise ConfigError(f"{error.filename}: {error.strerror}; run this as the node's user") from None
    if output == "json":
        click.echo(json.dumps({"node": note.node, "store": note.url}))
    else:
        echo(f"node {note.node} may start without its earlier store in {note.url}")


def _database(options: Mapping[str, object]) -> SqlOptions:

    config = load_config(options)
    if config.database is None:
        raise ConfigError(f"expected the URL of a database; set it by {how_to_set('store')}")
    return sql_options(config, config.database, {})

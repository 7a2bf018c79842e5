"""Connects to Spawn's database, and runs the two passes over its table."""

import asyncio
from contextlib import closing

from crdtmesh.cli.state.spawn_import.importer import Importer, declared_actors, one_time_state
from crdtmesh.cli.state.spawn_import.plan import Plan
from crdtmesh.cli.state.spawn_import.report import Report
from crdtmesh.cli.support.progress import Progress
from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.common.entry_keys import SPAWN_IMPORTED
from crdtmesh.config.settings import NodeConfig
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.errors import ConfigError
from crdtmesh.node.data.store_access import sql_options, storage_keys
from crdtmesh.persistence.errors import StoreUnusable
from crdtmesh.persistence.sql import spawn_table
from crdtmesh.persistence.sql.connection import Connection
from crdtmesh.persistence.sql.drivers import connect
from crdtmesh.persistence.sql.store import refusing
from crdtmesh.sdk.client.client import Client


async def run_import(
    client: Client, config: NodeConfig, url: DatabaseUrl, plan: Plan, *, is_dry_run: bool, output: str
) -> Report:
    """Imports the table, and shows the progress. After an error, a repeated import completes the work.

    Raises:
        ConfigError: there is no key, or a pattern matches no row. Nothing was written.
        StoreUnusable: the table cannot be read.
        CallError: the mesh cannot take writes.
    """
    keys = list(storage_keys(config).values())
    if not keys:
        raise ConfigError("Spawn encrypts its states; set SPAWN_STATESTORE_KEY as in its proxy, or --storage-key-file")
    report = Report(is_dry_run=is_dry_run)
    importer = Importer(
        client=client,
        state=one_time_state(client),
        plan=plan,
        declared=await declared_actors(client),
        keys=keys,
        report=report,
        is_dry_run=is_dry_run,
    )
    with refusing(url), closing(_connect(config, url)) as connection:
        connection.begin_snapshot()
        if not connection.has_table(spawn_table.TABLE):
            raise StoreUnusable(f"{url} has no table {spawn_table.TABLE}; use the proxy's PROXY_DATABASE_NAME")
        await _fill_plan(connection, plan, output)
        await _import_rows(connection, importer, output)
    if not is_dry_run and not report.counts["failed"]:
        await client.state.update(*SPAWN_IMPORTED, Operation("enable", ()), write="majority")
    return report


def _connect(config: NodeConfig, url: DatabaseUrl) -> Connection:
    # The URL's password wins, because the settings may hold the password of the node's own database.
    return connect(url, url.password) if url.password else sql_options(config, url, {}).connect()


async def _fill_plan(connection: Connection, plan: Plan, output: str) -> None:
    with closing(Progress("rows listed", None, output)) as progress:
        for page in spawn_table.pages(connection):
            plan.add(page)
            progress.show(plan.rows)
            await asyncio.sleep(0)  # lets Ctrl-C cancel the task
    plan.check_patterns()


async def _import_rows(connection: Connection, importer: Importer, output: str) -> None:
    with closing(Progress("rows", importer.plan.rows, output)) as progress:
        for page in spawn_table.pages(connection):
            for batch in importer.batches(page):
                await importer.write(batch, spawn_table.read_contents(connection, list(batch)))
                progress.show(importer.report.counts.total())

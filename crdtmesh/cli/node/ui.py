"""`crdtmesh ui`: opens the web UI of a local or remote node in a browser on this machine."""

import asyncio

import click

from crdtmesh.cli.support.browser import open_option, open_page
from crdtmesh.cli.support.client import client_command
from crdtmesh.common.terminal_text import json_text
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.ui.api import MeshApi
lazy from crdtmesh.ui.feed import Feed
lazy from crdtmesh.ui.server import serving, source_of


@click.command()
@click.option(
    "--port", type=click.IntRange(0, 65_535), default=0, help=("Local port of the web UI. Default: a free port.")
)
@open_option
@client_command
async def command(client: Client, *, output: str, port: int, is_opened: bool) -> None:
    """Open the web UI of a local or remote node.

    The UI is served on this machine's loopback interface until Ctrl-C, and connects to the node by gRPC with your token
    or certificate. The remote node therefore needs no open HTTP port.

    crdtmesh ui --endpoint tls:10.0.0.5:9980
    """
    sources = {(await client.status()).name: source_of(client)}
    async with serving(MeshApi(sources, Feed(sources)), port) as address:
        click.echo(json_text({"page": address}) if output == "json" else f"{address}   (Ctrl-C ends it)")
        open_page(address, is_wanted=is_opened)
        await asyncio.Event().wait()

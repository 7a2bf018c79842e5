"""`crdtmesh trial`: a local cluster with a web UI for injecting and healing faults."""

import asyncio
import importlib.util
import random
import shutil
import signal
import tempfile
from pathlib import Path
from typing import Final

import click

from crdtmesh.cli.support.browser import open_option, open_page
from crdtmesh.common.operating_system import termination_signals
lazy from crdtmesh.trial.supervisor import Supervisor

PORT_DEFAULT: Final = 9970


@click.command()
@click.option("--nodes", "size", type=click.IntRange(3, 9), default=3, show_default=True, help="Number of nodes.")
@click.option(
    "--port", type=click.IntRange(0, 65_535), default=PORT_DEFAULT, show_default=True, help=("Port of the web UI.")
)
@open_option
@click.option("--keep", is_flag=True, help="Keep the data and the logs.")
def command(size: int, port: int, is_opened: bool, keep: bool) -> None:
    """Run a local cluster with a web UI for injecting faults.

    The web UI has a text box for each node. Disconnect a node, type on both sides, reconnect it, and watch the texts
    merge. You can also kill, pause and slow down nodes, with or without load. No root privileges are needed. Ctrl-C
    stops the cluster.
    """
    folder = Path(tempfile.mkdtemp(prefix="crdtmesh-trial-"))
    try:
        asyncio.run(_run(folder, size, port, is_opened=is_opened))
    finally:
        if keep:
            click.echo(f"data and logs are in {folder}", err=True)
        else:
            shutil.rmtree(folder, ignore_errors=True)


async def _run(folder: Path, size: int, port: int, *, is_opened: bool) -> None:

    stopped = asyncio.Event()
    for number in (signal.SIGINT, *termination_signals()):
        # Stop the nodes on every termination signal, because a paused node can't notice that this process has ended.
        asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    click.echo(f"starting {size} nodes on this machine", err=True)
    if importlib.util.find_spec("pycrdt") is None:
        click.echo("the web UI's text boxes need another package: pip install 'crdtmesh[text]'", err=True)
    supervisor = Supervisor(folder, size, random.Random())  # noqa: S311 - only chooses the calls of the load
    async with supervisor.running(port) as address:
        click.echo(f"the mesh's page: {address}   (Ctrl-C ends it)")
        for name, node in supervisor.cluster.nodes.items():
            click.echo(f"  {name:<5}  crdtmesh status --endpoint {node.grpc}")
        open_page(address, is_wanted=is_opened)
        await stopped.wait()

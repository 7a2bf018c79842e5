"""`crdtmesh controller`: the Kubernetes controller, and its translation of resources without a cluster."""

import importlib.util
import json
import os
from pathlib import Path
from typing import BinaryIO, Final
lazy import asyncio
lazy import logging

import click

from crdtmesh.cli.support.client import DefaultGroup
from crdtmesh.cli.support.options import format_option
from crdtmesh.common.operating_system import require_unix
from crdtmesh.common.terminal_text import visible
from crdtmesh.errors import ConfigError
lazy from crdtmesh.cli.node import up
lazy from crdtmesh.controller import render as rendering
lazy from crdtmesh.controller import service, sidecar
lazy from crdtmesh.controller.fields import Rejected
lazy from crdtmesh.observability import logs

DEFAULT_IMAGE: Final = "crdtmesh"


@click.group(cls=DefaultGroup, default="run")
def command() -> None:
    """Run the Kubernetes controller, or print the objects that it would create."""


@command.command()
@click.option("--node-image", default="", metavar="IMAGE", help="Image of the nodes. Default: the controller's own.")
@click.option(
    "--log-level", type=click.Choice(["debug", "info", "warning", "error"]), default="info", help="Log level."
)
@format_option
def run(node_image: str, log_level: str, output: str) -> None:
    """Reconcile ActorSystem, ActorHost and Activator resources.

    Runs in the pod that deploy/kubernetes/controller.yaml installs.
    """
    require_unix("crdtmesh controller run")
    _require("kopf")

    os.environ.setdefault("GRPC_VERBOSITY", "none")  # gRPC would log each connection that a starting node refuses

    stop_logs = logs.configure(log_level, as_json=output == "json")
    if log_level != "debug":  # both log every event or probe
        for name in ("kopf", "aiohttp.access"):
            logging.getLogger(name).setLevel(logging.WARNING)
    try:
        asyncio.run(service.run(os.environ, node_image=node_image))
    finally:
        stop_logs()


@command.command()
@click.argument("files", metavar="FILE...", nargs=-1, required=True, type=click.File("rb"))
@click.option("--node-image", default=DEFAULT_IMAGE, show_default=True, metavar="IMAGE", help="Image of the nodes.")
@click.option(
    "--secrets",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="FOLDER",
    help="Also print the Secrets. Their keys are created in this folder once, and certificates are renewed when due.",
)
@format_option
def render(files: tuple[BinaryIO, ...], node_image: str, secrets: Path | None, output: str) -> None:
    """Print the Kubernetes objects for the resources in FILE (- for standard input), for kubectl apply -f -.

    Needs no cluster. Notes about ignored fields go to standard error.
    """
    _require("yaml")

    if secrets is not None:
        require_unix("--secrets")
    documents = []
    for file in files:
        try:
            documents += rendering.read_documents(file.read(rendering.FILE_BYTES_MAX + 1))
        except Rejected as rejection:
            raise Rejected(f"{getattr(file, 'name', '-')}: {rejection}") from None
    if not documents:
        raise Rejected("the files contain no resources")
    found, notes = rendering.render(documents, node_image=node_image, secrets=secrets)
    for note in notes:
        click.echo(f"note: {visible(note)}", err=True)
    if output == "json":
        click.echo(json.dumps({"apiVersion": "v1", "kind": "List", "items": found}))
    else:
        click.echo(rendering.as_yaml(found), nl=False)


@command.command()
@click.pass_context
def node(context: click.Context) -> None:
    """Run the node of a pod. The controller's pods start with this command; it is `up` with the pod's voter plan."""
    require_unix("crdtmesh controller node")

    os.environ.update(sidecar.settings(os.environ))
    for variable in ("CRDTMESH_VOTERS_MAX", "CRDTMESH_VOTER_PREFERRED"):  # the controller chooses the voters
        os.environ.pop(variable, None)
    sidecar.prepare_protos(os.environ)
    with up.command.make_context("up", [], parent=context) as inner:
        up.command.invoke(inner)


def _require(module: str) -> None:
    if importlib.util.find_spec(module) is None:
        raise ConfigError("this command needs an extra: pip install 'crdtmesh[controller]'")

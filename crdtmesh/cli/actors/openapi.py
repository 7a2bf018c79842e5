"""`crdtmesh openapi`: the OpenAPI document of a contract."""

import json
from pathlib import Path

import click

lazy from crdtmesh.edge.contracts.openapi import document
lazy from crdtmesh.edge.contracts.proto_files import read_protos
lazy from crdtmesh.edge.contracts.services import methods_of, served
lazy from crdtmesh.edge.contracts.transcoding import Transcoding


@click.command()
@click.argument("protos", type=click.Path(path_type=Path))
@click.option("--title", default="", help="Title of the document. Default: the directory's name.")
def command(protos: Path, title: str) -> None:
    """Print an OpenAPI document for your .proto services.

    crdtmesh openapi ./protos > openapi.json

    PROTOS is the same as for `up --protos`. No running node is needed.
    """
    transcoding = Transcoding(read_protos(protos))
    found = document(transcoding, methods_of(served(transcoding)), title=title or protos.resolve().stem)
    click.echo(json.dumps(found, indent=2, ensure_ascii=False))

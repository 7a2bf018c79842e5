"""`crdtmesh classes`: the Python classes of a contract's messages."""

from __future__ import annotations

from pathlib import Path

import click


@click.command()
@click.argument("protos", type=click.Path(path_type=Path))
@click.option(
    "--python_out",
    "--python-out",
    "folder",
    type=click.Path(file_okay=False, path_type=Path),
    default=".",
    help="Directory for the modules and their type stubs. Default: the current directory.",
)
@click.option("--grpc", "with_clients", is_flag=True, help="Also write gRPC clients, as NAME_pb2_grpc.py.")
def command(protos: Path, folder: Path, with_clients: bool) -> None:
    """Generate the Python classes of your .proto files.

    crdtmesh classes ./protos --python_out=.

    PROTOS is the same as for `up --protos`. Each file becomes NAME_pb2.py, at the same relative path. Unlike the output
    of protoc, it can be imported beside the SDK even if it uses Spawn's options, and from inside a package. No running
    node is needed.
    """
    from crdtmesh.edge.contracts.proto_files import read_protos
    from crdtmesh.edge.contracts.python_classes import generated
    from crdtmesh.errors import ConfigError

    is_package = (folder / "__init__.py").exists()
    for name, text in generated(read_protos(protos), with_clients=with_clients, is_package=is_package).items():
        path = folder / name
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        except OSError as error:
            raise ConfigError(f"{path} can't be written: {error.strerror}") from None
        click.echo(path)

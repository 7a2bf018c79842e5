"""Shared by the certificate, key and token commands: the options that select the identity folder, and the output."""

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from crdtmesh.cli.support.options import file_option, format_option

F = TypeVar("F", bound=Callable[..., Any])

identity_dir_option: Final = click.option(
    "--identity-dir",
    type=click.Path(path_type=Path),
    help="Directory for certificates and keys. Default: ~/.config/crdtmesh/CLUSTER.",
)


def identity_options(function: F) -> F:
    """Adds the options that select the identity folder of a cluster; `load_config` reads them."""
    for option in (
        format_option,
        identity_dir_option,
        click.option("--cluster", help="Name of the cluster. Default: the setting `cluster`, or crdtmesh."),
        file_option,
    ):
        function = option(function)
    return function


def show(output: str, lines: list[str], fields: Mapping[str, Any]) -> None:
    """Prints a result: lines for people, or one JSON object."""
    if output == "json":
        click.echo(json.dumps(dict(fields)))
        return
    for line in lines:
        click.echo(line)

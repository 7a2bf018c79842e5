"""`crdtmesh types`: TypeScript types of actors that are written in Python."""

import contextlib
import sys

import click

lazy from crdtmesh.errors import ConfigError
lazy from crdtmesh.sdk.actors.loading import load_system
lazy from crdtmesh.sdk.actors.schemas.typescript import declarations
lazy from crdtmesh.sdk.errors import DefinitionError


@click.command()
@click.argument("system", metavar="MODULE[:SYSTEM]")
def command(system: str) -> None:
    """Print TypeScript types for a Python actor system.

    crdtmesh types home > home.ts

    The module is loaded as by `up --actors`. The system's variable defaults to `system`. No running node is needed.
    """
    try:
        with contextlib.redirect_stdout(sys.stderr):  # what the module prints must not end up in the generated file
            found = load_system(system if ":" in system else f"{system}:system")
    except DefinitionError as error:
        raise ConfigError(str(error)) from None
    click.echo(declarations(found), nl=False)

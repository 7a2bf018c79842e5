"""`crdtmesh types`: TypeScript types of actors that are written in Python."""

from __future__ import annotations

import contextlib
import sys

import click


@click.command()
@click.argument("system", metavar="MODULE[:SYSTEM]")
def command(system: str) -> None:
    """Print TypeScript types for a Python actor system.

    crdtmesh types home > home.ts

    The module is loaded as by `up --actors`. The system's variable defaults to `system`. No running node is needed.
    """
    from crdtmesh.errors import ConfigError
    from crdtmesh.sdk.actors.loading import load_system
    from crdtmesh.sdk.actors.schemas.typescript import declarations
    from crdtmesh.sdk.errors import DefinitionError

    try:
        with contextlib.redirect_stdout(sys.stderr):  # what the module prints must not end up in the generated file
            found = load_system(system if ":" in system else f"{system}:system")
    except DefinitionError as error:
        raise ConfigError(str(error)) from None
    click.echo(declarations(found), nl=False)

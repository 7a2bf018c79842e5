"""`crdtmesh types`: TypeScript types of actors that are written in Python."""

from __future__ import annotations

import click


@click.command()
@click.argument("system", metavar="MODULE[:SYSTEM]")
def command(system: str) -> None:
    """Print TypeScript types of a Python actor system.

    crdtmesh types home > home.ts

    Reads the module as `up --actors` does; without a name it takes the variable `system`. No node is needed.
    """
    from crdtmesh.errors import ConfigError
    from crdtmesh.sdk.actors.loading import load_system
    from crdtmesh.sdk.actors.typescript import declarations
    from crdtmesh.sdk.errors import DefinitionError

    try:
        found = load_system(system if ":" in system else f"{system}:system")
    except DefinitionError as error:
        raise ConfigError(str(error)) from None
    click.echo(declarations(found), nl=False)

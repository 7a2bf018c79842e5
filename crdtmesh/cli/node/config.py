"""`crdtmesh config show`: prints the effective settings."""

import json

import click

from crdtmesh.cli.support.options import config_options, format_option, load_config


@click.group(name="config")
def command() -> None:
    """Show the effective settings."""


@command.command()
@config_options
@format_option
def show(output: str, **options: object) -> None:
    """Print the settings that `up` would use with the same file, variables and flags, as TOML."""
    values = load_config(options).dump()
    if output == "json":
        click.echo(json.dumps(values))
        return
    for key, value in values.items():
        # TOML has no null: a setting without a value is a comment.
        click.echo(f"# {key} =" if value is None else f"{key} = {json.dumps(value, ensure_ascii=False)}")

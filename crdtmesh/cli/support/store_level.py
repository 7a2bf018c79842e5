"""The option `--write` of the commands that store durable work."""

from typing import Final

import click

from crdtmesh.common.levels import LevelInvalid, parse_level


def _checked(_context: click.Context, _option: click.Parameter, text: str | None) -> str | None:
    if text is not None:
        try:
            parse_level(text)
        except LevelInvalid as error:
            raise click.BadParameter(str(error)) from None
    return text


write_option: Final = click.option(
    "--write", metavar="LEVEL", callback=_checked, help="Wait until it is stored at: local, to(n), majority or all."
)

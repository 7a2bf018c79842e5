"""The option `--expires` of `invoke` and `publish`."""

import click

from crdtmesh.common.durations import expires_ms
from crdtmesh.errors import ConfigError


def _checked(_context: click.Context, _parameter: click.Parameter, text: str | None) -> str | None:
    try:
        if text is not None:
            expires_ms(text)
    except ValueError as error:
        raise ConfigError(f"--{error}") from None
    return text


expires_option = click.option(
    "--expires",
    metavar="DURATION",
    callback=_checked,
    help="Make it durable, and start no attempt later than this after its due time: 90s, 10m, 2h.",
)

"""`crdtmesh warnings`: explains warnings of the log."""

import re

import click

lazy from crdtmesh.errors import ConfigError
lazy from crdtmesh.observability.meanings import meanings


@click.command()
@click.argument("line", nargs=-1)
def command(line: tuple[str, ...]) -> None:
    """Explain a warning from the log, and what to do about it.

    LINE is a log line, an event name such as storage.failed, or a part of a name. Without it, all warnings are shown.
    No running node is needed.
    """
    told = " ".join(line)
    found = [each for each in meanings() if any(told in event or event in told for event in each.events)]
    if not found:
        raise ConfigError(f"no warning is called {told!r:.64}; without a name all are shown")
    for each in found:
        words = re.sub(r"\[([^\]]+)\]\([^)]+\)", r"\1", f"  {each.means}\n  {each.do}\n")
        click.echo(f"{', '.join(each.events)}\n{words}")

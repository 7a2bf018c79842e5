"""`crdtmesh actors migrate`: rewrites single-writer states in the format of the running release."""

import contextlib
import json
from typing import Final

import click

from crdtmesh.cli.support.client import client_command, fail, split_prefix
from crdtmesh.cli.support.padded_columns import echo
from crdtmesh.cli.support.progress import Progress
from crdtmesh.common.dropped_fields import field_steps
from crdtmesh.common.terminal_text import visible
from crdtmesh.errors import ConfigError
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.migration import Migration, MigrationRefused

_ROLLBACK: Final = (
    "a migration prevents a rollback: earlier releases refuse a state that has passed a newer upcaster, and a dropped "
    "field is lost"
)

# The failures in a JSON report. Each is also printed on standard error.
_FAILURES_LISTED: Final = 1_000


@click.command(name="migrate")
@click.argument("target", metavar="[SYSTEM/][ACTOR]")
@click.option(
    "--drop",
    multiple=True,
    metavar="FIELD",
    help="Delete a stored field that the release has removed: `note` at any depth, or `lines.note`. Repeatable.",
)
@click.option("--dry-run", is_flag=True, help="Run the upcasters and report the result, but store nothing.")
@client_command
async def command(client: Client, *, output: str, target: str, drop: tuple[str, ...], dry_run: bool) -> None:
    """Rewrite single-writer states in the running release's format. This prevents a rollback.

    It takes a template, a named actor or a whole system. Each state is rewritten by its host, between ordinary calls,
    without a handler or an event. The command can be interrupted and repeated. The exit code is 1 if a state failed.

    crdtmesh actors migrate shop/cart --drop lines.note
    """
    if not target.strip() or not all(map(field_steps, drop)):
        raise ConfigError("expected a name for ACTOR and for each --drop, got an empty text; is a variable not set?")
    if "/" not in target and await client.actors(target):
        target += "/"
    progress = Progress("states checked", None, output)
    failures: list[dict[str, str]] = []

    def failed(name: str, parent: str, reason: str) -> None:
        progress.close()
        if len(failures) < _FAILURES_LISTED:
            failures.append({"name": name, "parent": parent, "error": reason})
        if output != "json":
            subject = f"{parent}, instance {name!r}" if parent else name
            echo(f"error: {visible(f'{system}/{subject}: {reason}')}", err=True)

    system, name = split_prefix(target)
    migration = Migration(client, system, drop, is_dry_run=dry_run, failed=failed, progressed=progress.show)
    try:
        actors = await migration.select(name)
    except MigrationRefused as refusal:
        fail(str(refusal), output=output, outcome="not_applied")
    if output != "json":
        echo(f"note: {_ROLLBACK}", err=True)
    try:
        with contextlib.closing(progress):
            for actor in actors:
                await migration.run(actor)
    except BaseException:  # also Ctrl-C
        if output != "json":
            echo(f"stopped after {migration.checked:,} states; run the command again to continue", err=True)
        raise
    _report(migration, failures, output)
    if migration.failed_count:
        raise SystemExit(1)


def _report(migration: Migration, failures: list[dict[str, str]], output: str) -> None:
    if output == "json":
        counts = {"states": migration.checked, "migrated": migration.changed, "failed": migration.failed_count}
        details = {"dropped": migration.dropped, "failures": failures, "dry_run": migration.is_dry_run}
        click.echo(json.dumps({**counts, **details, "note": _ROLLBACK}))
        return
    migrated, dropped = ("would migrate", "would drop") if migration.is_dry_run else ("migrated", "dropped")
    for path, count in sorted(migration.dropped.items()):
        echo(f"{dropped} {visible(path)} from {count:,} state{'s' * (count != 1)}")
    names = {path.rpartition(".")[2] for path in migration.dropped}
    for field in migration.drop:
        if field_steps(field)[-1] not in names:
            echo(f"warning: no state has a field {visible(field)} that the release lacks", err=True)
    unchanged = f"; {migration.failed_count:,} failed" if migration.failed_count else ""
    echo(f"{migrated} {migration.changed:,} of {migration.checked:,} states{unchanged}")

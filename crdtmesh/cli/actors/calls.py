"""`crdtmesh calls`: durable calls that are waiting or being retried, and dead letters."""

from __future__ import annotations

import dataclasses
import datetime as dt
import itertools
import json
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

import click

from crdtmesh.cli.support.client import DefaultGroup, client_command, fail, system_name
from crdtmesh.cli.support.tables import echo, echo_table

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client
    from crdtmesh.sdk.client.kept_calls import KeptCall

IDS_PER_REQUEST: Final = 1_000
"""The most ids that a node accepts in one request. `calls` can list ten times as many."""


@click.group(cls=DefaultGroup, default="list", name="calls")
def command() -> None:
    """List, cancel, retry or drop durable calls, schedules and dead letters."""


@command.command(name="list")
@click.option(
    "--limit", type=click.IntRange(1, 10_000), default=1_000, show_default=True, help=("Maximum number of rows.")
)
@client_command
async def list_calls(client: Client, *, output: str, limit: int) -> None:
    """List dead letters (phase "given up"), then the calls that are due next. This is the default subcommand."""
    from crdtmesh.sdk.client.kept_calls import kept_calls_of

    calls, total, _ = await kept_calls_of(client.unary, limit, None)
    if output == "json":
        more = {"has_more": True} if len(calls) < total else {}
        click.echo(json.dumps({"calls": [dataclasses.asdict(call) for call in calls], **more}))
        return
    head = ("ID", "KIND", "PHASE", "CALL", "AT", "AGAIN", "BY", "REASON")
    echo_table(head, [_row(call) for call in calls])
    if len(calls) < total:
        echo(f"{len(calls)} of {total}; raise --limit to see more", err=True)


def _row(call: KeptCall) -> tuple[str, ...]:
    from crdtmesh.sdk.client.jobs import JobStep

    at = dt.datetime.fromtimestamp(call.at_ms // 1000, dt.UTC).astimezone()
    argument = "" if call.argument is None else f" {json.dumps(call.argument, ensure_ascii=False)[:40]}"
    phase = f"{call.phase}: {JobStep(call.fraction, call.text)}" if call.fraction or call.text else call.phase
    return (
        *(call.id, call.kind, phase, f"{call.system}/{call.actor} {call.action}{argument}"),
        *(f"{at:%Y-%m-%d %H:%M:%S}", call.times or "-", call.by or "-", call.reason or "-"),
    )


@command.command(name="retry")
@click.argument("ids", metavar="ID...", nargs=-1, required=True)
@client_command
async def retry(client: Client, *, output: str, ids: tuple[str, ...]) -> None:
    """Retry dead letters, or the event at which a projection is stuck."""
    ids = tuple(dict.fromkeys(ids))
    _tell("retried", ids, await _in_batches(client.retry_calls, ids), output)


@command.command(name="drop")
@click.argument("ids", metavar="ID...", nargs=-1, required=True)
@client_command
async def drop(client: Client, *, output: str, ids: tuple[str, ...]) -> None:
    """Remove waiting calls, dead letters or schedules.

    A schedule that an actor declares ends when you remove it from the actor's code.
    """
    ids = tuple(dict.fromkeys(ids))
    _tell("dropped", ids, await _in_batches(client.drop_calls, ids), output)


@command.command(name="cancel")
@click.argument("system")
@click.argument("call_id", metavar="CALL-ID")
@client_command
async def cancel(client: Client, *, output: str, system: str, call_id: str) -> None:
    """Cancel a waiting call by the id that its caller gave (crdtmesh invoke --call-id).

    The exit code is 1 if the call has started, has ended or never existed.
    """
    system = system_name(system)
    if not await client.cancel_call(system, call_id):
        fail(f"no call {call_id!r} is waiting in system {system!r}; it may have started or ended", output=output)
    click.echo(json.dumps({"cancelled": call_id}) if output == "json" else "cancelled")


async def _in_batches(change: Callable[..., Awaitable[list[bool]]], ids: tuple[str, ...]) -> list[bool]:
    """Calls `retry_calls` or `drop_calls` for any number of ids, and returns whether each was found."""
    found: list[bool] = []
    for start in range(0, len(ids), IDS_PER_REQUEST):
        found += await change(*ids[start : start + IDS_PER_REQUEST])
    return found


def _tell(done: str, ids: tuple[str, ...], found: list[bool], output: str) -> None:
    missing = [name for name, is_found in zip(ids, found, strict=True) if not is_found]
    if output == "json":
        click.echo(json.dumps({done: list(itertools.compress(ids, found))}))
    elif len(missing) < len(ids):
        click.echo(f"{done} {len(ids) - len(missing)}")
    if missing:
        fail(f"no such call: {', '.join(missing)}; crdtmesh calls lists them", output=output)

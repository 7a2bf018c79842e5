"""`crdtmesh state reclaim`: frees the stock that members held when they were removed, replaced or restored."""

import json
from typing import Final

import click

from crdtmesh.cli.support.client import client_command
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.cli.support.progress import Progress
from crdtmesh.common.terminal_text import entry_text
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import ReclaimRequest, ReclaimResponse

_CAUTION: Final = (
    "a missing node may have sold some of this stock offline or after its backup, and those items would be sold again: "
    "count the goods, and decrement the counters by what is missing"
)


@click.command(name="reclaim")
@click.option("--dry-run", is_flag=True, help="Show what would be freed, and write nothing.")
@client_command
async def command(client: Client, *, output: str, dry_run: bool) -> None:
    """Free the stock that members held when they were removed, replaced or restored.

    The connected node takes over their rights in every BoundedCounter, so that the stock can be sold again. The rights
    of a member that is merely off stay with it. The command needs a majority of the voters. If it is interrupted, run
    it again.

    A missing node may have sold some of its stock offline. Those items are then sold twice.
    """
    total = ReclaimResponse()
    progress = Progress("counters", None, output)
    try:
        while True:
            request = ReclaimRequest(dry_run=dry_run, skip=len(total.counters) if dry_run else 0)
            last: ReclaimResponse = await client.unary("Cluster.Reclaim", request)
            total.counters.extend(last.counters)
            progress.show(len(total.counters))
            if not last.remaining:
                break
    finally:
        progress.close()
    total.undecided = last.undecided
    total.awaited.extend(last.awaited)
    (_print_json if output == "json" else _print_text)(total, is_dry_run=dry_run)


def _print_json(result: ReclaimResponse, *, is_dry_run: bool) -> None:
    counters = [
        {"system": each.system, "key": each.key, "amount": each.amount, "nodes": list(each.nodes)}
        for each in result.counters
    ]
    fields = {
        "dry_run": is_dry_run,
        "amount": sum(each.amount for each in result.counters),
        "counters": counters,
        "undecided": result.undecided,
        "awaited": list(result.awaited),
        "caution": _CAUTION if counters else "",
    }
    click.echo(json.dumps(fields))


def _print_text(result: ReclaimResponse, *, is_dry_run: bool) -> None:
    if counters := result.counters:
        rows = [
            (entry_text(each.system, each.key), str(each.amount), ", ".join(each.nodes) or "?") for each in counters
        ]
        echo_table(("COUNTER", "AMOUNT", "HELD BY"), rows)
        summary = f"{sum(each.amount for each in counters):,} in {len(counters):,} counter{'s' * (len(counters) > 1)}"
        echo(f"dry run, nothing was written: would free {summary}" if is_dry_run else f"freed {summary}")
        echo(_CAUTION)
    else:
        echo("no stock is known to be stranded; a node that is gone permanently needs crdtmesh members remove first")
    if result.undecided:
        echo(
            f"{result.undecided:,} more may belong to {', '.join(result.awaited)}: start, upgrade or remove "
            "these members, and run this command again"
        )

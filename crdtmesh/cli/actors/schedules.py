"""`--cron` of `crdtmesh invoke`: a person means the clock on the wall, so times are those of this machine's zone."""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING, Any

import click

from crdtmesh.cli.support.tables import echo
from crdtmesh.common.cron_times import CronInvalid, parse_cron

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client


async def schedule(
    client: Client, actor: tuple[str, str, str], action: str, value: Any, *, cron: str, zone: str | None, output: str
) -> None:
    """Has a call made at the times of an expression."""
    system, name, parent = actor
    zone = zone or own_zone()
    following = await client.schedule(system, name, action, value, cron=cron, zone=zone, parent=parent)
    if output == "json":
        click.echo(json.dumps({"scheduled": True, "zone": zone, "next": following.isoformat()}))
    else:
        at = f"{following.astimezone():%Y-%m-%d %H:%M:%S}"
        echo(f"scheduled by the clock of {zone}, next at {at}; crdtmesh calls lists it, and ends it by drop")


def own_zone() -> str:
    """The zone of this machine's clock, as `TZ` or /etc/localtime names it; UTC where they name none."""
    named = os.environ.get("TZ", "").removeprefix(":")
    for name in (named, os.path.realpath("/etc/localtime").partition("zoneinfo/")[2]):
        try:
            if name:
                return parse_cron("@daily", name).zone
        except CronInvalid:
            continue
    return "UTC"

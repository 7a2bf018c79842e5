"""Names the members that have no link to the queried node, whose latest writes it may lack."""

import contextlib
import datetime as dt

from crdtmesh.cli.support.padded_columns import echo
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.cluster import Member
lazy from crdtmesh.sdk.errors import CallError


def local_time(at_ms: int) -> str:
    """Formats milliseconds since 1970 in this machine's time zone."""
    return f"{dt.datetime.fromtimestamp(at_ms // 1000, dt.UTC).astimezone():%Y-%m-%d %H:%M:%S}"


def absence(member: Member) -> str:
    """Returns the line about an absent member."""
    heard = f"last heard {local_time(member.heard_at_ms)}" if member.heard_at_ms else "no contact recorded"
    return f"absent: {member.name}, {heard}"


async def note_absent_members(client: Client) -> None:
    """Names the absent members on standard error, so that the command's output stays the same."""
    with contextlib.suppress(CallError):  # the command's own requests report an outage
        for member in await client.members():
            if member.is_absent:
                echo(f"{absence(member)}; its later writes may be missing", err=True)

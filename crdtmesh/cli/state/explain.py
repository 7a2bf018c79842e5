"""`crdtmesh state explain`: shows the dots, contexts and writers that a node knows for one key."""

import dataclasses
import json
from typing import Any

import click

from crdtmesh.cli.support.absent_members import local_time
from crdtmesh.cli.support.client import client_command, parent_option, split_name, type_option
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.cli.support.values import message_fields
from crdtmesh.common.entry_keys import split_entry_key
from crdtmesh.common.terminal_text import entry_text, json_text
from crdtmesh.sdk.entries.json_values import plain_json
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.cluster import EntryWrite, Explanation, plain_write

Intervals = tuple[tuple[int, int], ...]


@click.command(name="explain")
@click.argument("key", metavar="[SYSTEM/]KEY")
@type_option
@parent_option
@click.option("--peer", metavar="NODE", default="", help="Also compare the entry with this linked node.")
@client_command
async def command(client: Client, *, output: str, key: str, type_name: str, parent: str, peer: str) -> None:
    """Show who wrote each part of an entry, and its CRDT metadata.

    The first table lists the writes of registers, keys and fields, at the time of each writer's clock. A concurrent
    write that has lost is listed until the next write of its part.

    Nodes that have the same entry show the same fingerprint. A replica id identifies one run of one node, and a dot
    identifies one of its updates. LIVE lists its dots in the entry. LAST is its last dot that changed the entry,
    including removals. APPLIED (E), KNOWN (C) and LOW (L) are the applied set, the known set and the trim point of the
    whole shard. With --peer, a further table shows what only one of the two nodes has.
    """
    system, name = split_name(key)
    found = await client.explain(system, name, type_name, parent=parent, peer=peer)
    plain = await message_fields(client).add(_plain(found))
    if output == "json":
        click.echo(json.dumps(plain))
        return
    echo(f"{entry_text(found.system, found.key)} {found.type_name} in shard {found.shard}, version {found.version}")
    if found.found:
        click.echo(f"value {json_text(plain['value'])}")
        click.echo(f"store part of {found.size_bytes} bytes, fingerprint {found.fingerprint}")
    else:
        click.echo("no state")
    if found.writes:
        echo_table(("PART", "NODE", "AT", "READ", "VALUE"), [_write_row(write) for write in found.writes])
        click.echo()
    rows = [
        (
            writer.replica_id,
            writer.node or "?",
            f"{_spans(writer.live)} ({writer.live_count})",
            str(writer.last),
            _spans(writer.applied),
            _spans(writer.known),
            str(writer.low),
        )
        for writer in found.writers
    ]
    echo_table(("REPLICA ID", "NODE", "LIVE", "LAST", "APPLIED", "KNOWN", "LOW"), rows)

    if found.peer is not None:
        _show_difference(found, found.peer, json_text(plain["peer"]["value"]))


def _write_row(write: EntryWrite) -> tuple[str, ...]:
    value = "(too large)" if write.is_omitted else json_text(plain_json(write.value))
    at = local_time(round(write.at.timestamp() * 1000))
    return write.part or "-", write.node or "?", at, "yes" if write.is_read else "no", value


def _plain(found: Explanation) -> dict[str, Any]:

    fields = {
        **dataclasses.asdict(found),
        "value": plain_json(found.value),
        "writes": [*map(plain_write, found.writes)],
    }
    name, parent = split_entry_key(found.key)
    if parent:
        fields |= {"name": name, "parent": parent}
    if found.peer is None:
        del fields["peer"]
    else:
        fields["peer"] = _plain(found.peer)
    return fields


def _show_difference(here: Explanation, there: Explanation, value_there: str) -> None:
    """Prints the entry's dots and the shard's applied events that only one of the two nodes has."""
    is_equal = (here.found, here.fingerprint) == (there.found, there.fingerprint)
    click.echo(f"\n{there.node} holds {'the same' if is_equal else 'something else'}", nl=False)
    click.echo("" if is_equal else f": {value_there if there.found else 'no state'}")
    writers = {writer.replica_id: writer for writer in there.writers}
    rows = []
    for replica_id in dict.fromkeys((*(writer.replica_id for writer in here.writers), *writers)):
        ours = next((writer for writer in here.writers if writer.replica_id == replica_id), None)
        theirs = writers.get(replica_id)
        columns = [
            _spans(minus(one, other))
            for one, other in (
                (ours.live if ours else (), theirs.live if theirs else ()),
                (theirs.live if theirs else (), ours.live if ours else ()),
                (ours.applied if ours else (), theirs.applied if theirs else ()),
                (theirs.applied if theirs else (), ours.applied if ours else ()),
            )
        ]
        if any(column != "-" for column in columns):
            named = ours or theirs
            rows.append((replica_id, (named.node if named else "") or "?", *columns))
    if rows:
        echo_table(("REPLICA ID", "NODE", "LIVE HERE", "LIVE THERE", "APPLIED HERE", "APPLIED THERE"), rows)


def minus(one: Intervals, other: Intervals) -> Intervals:
    """Subtracts one sorted list of closed intervals from another."""
    rest: list[tuple[int, int]] = []
    for first, last in one:
        at = first
        for start, stop in other:
            if stop < at or start > last:
                continue
            if start > at:
                rest.append((at, start - 1))
            at = stop + 1
        if at <= last:
            rest.append((at, last))
    return tuple(rest)


def _spans(intervals: Intervals) -> str:
    return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in intervals) or "-"

"""`crdtmesh status`: one node's health, peers and systems."""

import dataclasses
import datetime as dt
import json

import click

from crdtmesh.cli.support.absent_members import absence
from crdtmesh.cli.support.client import client_command
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.common.terminal_text import counted
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.cluster import (
    MajorityStatus,
    NodeStatus,
    PauseStatus,
    SecurityStatus,
    StandingStatus,
    StorageStatus,
)


@click.command()
@click.option(
    "--digests", is_flag=True, help="Also compute a digest of each system. Equal digests mean identical state."
)
@client_command
async def command(client: Client, *, output: str, digests: bool) -> None:
    """Show a node's health, peers and warnings."""
    status = await client.status(digests=digests)
    if output == "json":
        click.echo(json.dumps(dataclasses.asdict(status)))
        return
    _show(status)


def _show(status: NodeStatus) -> None:
    echo(f"node {status.name} of cluster {status.cluster}: {status.state}, up {status.uptime_s:.0f} s")
    cores = "compiled" if status.is_compiled else "plain"
    echo(f"crdtmesh {status.version} with {cores} cores, start id {status.start_id}")
    for listener in status.listeners:
        echo(f"  {listener}")
    echo(_security(status.security))
    if status.storage.store:
        echo(_storage(status.storage))
    if status.majority.voters:
        echo(_majority(status.majority))
    if status.standing.name:
        echo(_standing(status.standing))
    for member in status.absent:
        echo(absence(member))
    if status.standing.parted:
        echo(f"keeping records of finished work for {', '.join(status.standing.parted)}")
    if unsteady := [peer.name for peer in status.peers if peer.is_unsteady]:
        echo(f"unsteady links, which fail over after 2 s: {', '.join(unsteady)}")
    echo(f"{counted(status.hosts, 'host')}; {counted(status.calls, 'call')}, {status.calls_failed} of which failed")
    for warning in status.warnings:
        echo(f"warning: {warning}")
    for hint in status.hints:
        echo(f"hint: {hint}")
    if status.peers:
        click.echo()
        echo_table(
            ("PEER", "LINKED", "AWAITS REPAIR", "QUEUED BYTES"),
            [
                (peer.name, _yes(peer.is_linked), _yes(peer.awaits_repair), str(peer.queued_bytes))
                for peer in status.peers
            ],
        )
    _show_unheld(status.storage)
    _show_remotes(status)
    _show_work(status)
    if status.systems:
        click.echo()
        echo_table(
            ("SYSTEM", "ENTRIES", "EVENTS", "VOTERS", "DIGEST"),
            [
                (
                    system.system,
                    str(system.entries),
                    str(system.events),
                    ",".join(system.voters) or "-",
                    system.digest or "-",
                )
                for system in status.systems
            ],
        )


def _standing(standing: StandingStatus) -> str:
    if not standing.sources:
        return f"standing: {standing.name}"
    missing = counted(standing.missing_events, "update") if standing.missing_events else "the list of updates"
    directory = ", including instances and subscriptions" if standing.lacks_directory else ""
    return f"standing: {standing.name}; fetching {missing} from {', '.join(standing.sources)}{directory}"


def _show_unheld(storage: StorageStatus) -> None:
    if storage.unheld:
        click.echo()
        rows = [(each.node, each.pool or "-", _yes(each.is_voter), ",".join(each.keys)) for each in storage.unheld]
        echo_table(("UNHELD STORE", "POOL", "VOTER", "KEYS"), rows)


def _show_remotes(status: NodeStatus) -> None:
    if status.remotes:
        click.echo()
        rows = [
            (each.system, _yes(each.is_connected), each.route or "-", str(each.backlog), f"{each.oldest_s:.0f} s")
            for each in status.remotes
        ]
        echo_table(("REMOTE SYSTEM", "CONNECTED", "ROUTE", "BACKLOG", "LONGEST WAIT"), rows)


def _show_work(status: NodeStatus) -> None:
    if status.work:
        click.echo()
        rows = [
            (
                *(f"{row.system}/{row.actor} {row.action}" if row.actor else "all others", row.kind),
                *map(str, (row.waiting, row.delayed, row.running, row.dead)),
                f"{row.oldest_s:.0f} s" if row.waiting else "-",
            )
            for row in status.work
        ]
        echo_table(("WORK", "KIND", "WAITING", "DELAYED", "RUNNING", "DEAD LETTERS", "LONGEST WAIT"), rows)
    if status.pauses:
        click.echo()
        echo_table(("PAUSED", "ACTION", "SINCE"), [_pause_row(pause) for pause in status.pauses])
    if behind := [lag for lag in status.projection_lags if lag.pending or lag.is_lower_bound]:
        click.echo()
        rows = [
            (
                f"{lag.system}/{lag.actor}" if lag.actor else "all others",
                lag.source,
                f"at least {lag.pending}" if lag.is_lower_bound else str(lag.pending),
                f"{lag.oldest_s:.0f} s",
            )
            for lag in behind
        ]
        echo_table(("PROJECTION", "SOURCE", "EVENTS BEHIND", "OLDEST"), rows)


def _pause_row(pause: PauseStatus) -> tuple[str, ...]:
    since = dt.datetime.fromtimestamp(pause.since_ms // 1000, dt.UTC)
    parent = f" (parent {pause.parent})" if pause.parent else ""
    return f"{pause.system}/{pause.actor}{parent}", pause.action or "(all)", f"{since:%Y-%m-%d %H:%M:%S} UTC"


def _majority(majority: MajorityStatus) -> str:
    count = len(majority.voters)
    if majority.may_be_away:
        tolerance = f"{majority.may_be_away} of which may be down"
    else:
        tolerance = "which must stay up" if count == 1 else "all of which must stay up"
    missing = f"; missing now: {', '.join(majority.missing)}" if majority.missing else ""
    limit = f"voters_max {majority.voters_max}, " if majority.voters_max else ""
    return f"{counted(count, 'voter')}, {tolerance}{missing} ({limit}configuration id {majority.list})"


def _security(security: SecurityStatus) -> str:
    if not (security.are_links_encrypted or security.is_gossip_encrypted or security.certificate):
        return "links and gossip are not encrypted"
    links = "TLS 1.3" if security.are_links_encrypted else "plain"
    line = f"links {links}, gossip {'sealed' if security.is_gossip_encrypted else 'plain'}"
    if not security.certificate:
        return line
    ends = dt.datetime.fromtimestamp(security.certificate_ends_s, dt.UTC)
    return f"{line}, certificate {security.certificate} until {ends:%Y-%m-%d %H:%M} UTC"


def _storage(storage: StorageStatus) -> str:
    line = f"store {storage.store}, "
    if len(storage.keys) > 1:
        progress = f"{storage.rows_encrypted:,} of {storage.rows_to_encrypt:,} rows done"
        return f"{line}encrypting with key {storage.keys[0]} in place of {', '.join(storage.keys[1:])}: {progress}"
    return line + (f"encrypted with key {storage.keys[0]}" if storage.keys else "not encrypted")


def _yes(claim: bool) -> str:
    return "yes" if claim else "no"

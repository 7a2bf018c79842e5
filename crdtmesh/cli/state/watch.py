"""`crdtmesh state watch`: follows replicated state, one line for each change."""

import contextlib
import json
from typing import Any

import click

from crdtmesh.cli.support.client import client_command, is_system, parent_option, split_name, split_prefix
from crdtmesh.cli.support.values import message_fields, readable_with
from crdtmesh.common.terminal_text import entry_text
from crdtmesh.errors import ConfigError
from crdtmesh.sdk.entries.json_values import plain_json, shown
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.client.watch import SetChange, WatchEvent
lazy from crdtmesh.sdk.entries.message_fields import MessageFields


@click.command(name="watch")
@click.argument("key", metavar="[[SYSTEM/]KEY]", required=False)
@click.option("--prefix", metavar="[SYSTEM/][PREFIX]", help="Watch all keys with this prefix, instead of one KEY.")
@parent_option
@click.option("--type", "type_name", default="", help="Only entries of this type, such as ORSet.")
@click.option(
    "--interval",
    "interval_ms",
    type=click.IntRange(min=0, max=60_000),
    default=50,
    show_default=True,
    help="Batch changes for this many milliseconds; 0 sends each immediately.",
)
@click.option(
    "--resume",
    "token",
    default="",
    metavar="TOKEN",
    help="Resume after the event with this `token` of the JSON output.",
)
@client_command
async def command(
    client: Client,
    *,
    output: str,
    key: str | None,
    prefix: str | None,
    parent: str,
    type_name: str,
    interval_ms: int,
    token: str,
) -> None:
    """Print the current entries and then each change, until interrupted.

    Everything shown is on the node's disk. If the reader is slow, changes of one key are coalesced and marked "lagged".
    After a lost connection the watch resumes, or reports that it starts with a new snapshot.
    """
    if key is not None and prefix is not None:
        raise ConfigError("expected KEY or --prefix, got both")
    if key is not None and is_system(key):
        raise ConfigError(f"KEY: {key!r:.64} is a whole system; watch it with --prefix {key:.64}")
    if key is None and prefix is None and not (type_name or parent):
        raise ConfigError("expected KEY, --prefix or --type; --prefix '' means all keys")
    system, start = split_prefix(prefix or "")
    if key is not None:
        system, key = split_name(key)
    events = client.watch(
        system, key, parent=parent, prefix=start, type_name=type_name, interval_ms=interval_ms, token=token
    )
    messages = message_fields(client)
    async with contextlib.aclosing(events):
        async for event in events:
            if output == "json":
                click.echo(json.dumps(await messages.add(_plain(event))))
            else:
                click.echo(await _line(event, messages))


def _plain(event: WatchEvent) -> dict[str, Any]:

    fields: dict[str, Any] = {"event": event.kind}
    if event.reason:
        fields["reason"] = event.reason
    if event.key:
        fields |= {"system": event.system, "key": event.key, "type": event.type_name}
        if event.parent:
            fields |= {"name": event.name, "parent": event.parent}
    change = event.change
    if isinstance(change, SetChange):
        fields |= {"added": plain_json(change.added), "removed": plain_json(change.removed)}
    elif change is not None:
        parts = {"added": change.added, "removed": change.removed, "changed": change.changed}
        fields |= {name: plain_json(part) for name, part in parts.items()}
    elif event.kind in ("present", "changed", "deleted"):
        fields |= {"value": plain_json(event.value), "old_value": plain_json(event.old_value)}
    if event.is_lagged:
        fields["lagged"] = True
    if event.is_expired:
        fields["expired"] = True
    if event.ends_update:
        fields["ends_update"] = True
    return {**fields, "token": event.token, "cursor": event.cursor}


async def _line(event: WatchEvent, messages: MessageFields) -> str:
    if event.kind == "snapshot":
        return "snapshot" if event.reason == "first" else f"snapshot again: {event.reason}"
    if event.kind == "complete":
        return "snapshot complete"
    words = [event.kind, entry_text(event.system, event.key), event.type_name, await _what(event, messages)]
    return (
        " ".join(word for word in words if word)
        + (" (expired)" if event.is_expired else "")
        + (" (lagged)" if event.is_lagged else "")
    )


async def _what(event: WatchEvent, messages: MessageFields) -> str:

    async def text(value: Any, type_name: str = "") -> str:
        return await readable_with(messages, type_name, value)

    change = event.change
    if isinstance(change, SetChange):
        return " ".join([f"+{shown(item)}" for item in change.added] + [f"-{shown(item)}" for item in change.removed])
    if change is not None:
        return " ".join(
            [f"+{shown(key)}: {await text(value)}" for key, value in change.added.items()]
            + [f"-{shown(key)}: {await text(value)}" for key, value in change.removed.items()]
            + [f"{shown(key)}: {await text(old)} -> {await text(new)}" for key, (old, new) in change.changed.items()]
        )
    if event.kind == "absent":
        return ""
    if event.kind == "changed" and event.old_value is not None:
        return f"{await text(event.old_value, event.type_name)} -> {await text(event.value, event.type_name)}"
    return await text(event.old_value if event.kind == "deleted" else event.value, event.type_name)

"""`crdtmesh state`: replicated state by key, without an actor."""

import dataclasses
import difflib
import json
import os
import unicodedata
from typing import Any, Final

import click

from crdtmesh.cli.state import explain, reclaim, restore, swaps, watch
from crdtmesh.cli.state.edits import for_node
from crdtmesh.cli.state.outdated import warn_of_outdated_entries
from crdtmesh.cli.support.client import (
    JsonCommand,
    client_command,
    fail,
    operation_id_option,
    other_system,
    parent_option,
    parse_json,
    read_input,
    split_name,
    split_prefix,
    system_name,
    ttl_s,
    type_option,
)
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.cli.support.values import message_fields, readable, readable_with, type_of, typed
from crdtmesh.common.entry_keys import entry_key, split_entry_key
from crdtmesh.common.terminal_text import visible
from crdtmesh.errors import ConfigError
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.sdk.transport.refs import ActorRef
lazy from crdtmesh.common.levels import LevelInvalid
lazy from crdtmesh.crdts.core.operations import Operation
lazy from crdtmesh.replication.levels import parse_level
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.errors import CallError
lazy from crdtmesh.sdk.state import EntryUpdate, Session, StateEntry

# Comparing a key costs about 5 µs, and a page of entries is one message.
KEYS_COMPARED_MAX: Final = 100

_token_option = click.option(
    "--token",
    "tokens",
    multiple=True,
    help="Session token from --format json: wait until the node has caught up with it. May be repeated.",
)

_TTL_HELP: Final = "Time to live, such as 90s or 15m, or never. It does not shorten a later expiry."


@click.group(name="state")
def command() -> None:
    """Read, change and watch replicated state.

    An actor's state is the entry under the actor's name.
    """


command.add_command(watch.command)
command.add_command(explain.command)
command.add_command(swaps.compare_and_set)
command.add_command(swaps.swap)
command.add_command(restore.command)
command.add_command(reclaim.command)


@command.command()
@click.argument("key", metavar="[SYSTEM/]KEY")
@type_option
@parent_option
@click.option("--read", metavar="LEVEL", help="Consistency level: local, to(n), majority or all. Default: local.")
@_token_option
@client_command
async def get(
    client: Client, *, output: str, key: str, type_name: str, parent: str, read: str | None, tokens: tuple[str, ...]
) -> None:
    """Print the value of an entry.

    A level above local needs --type, and repairs the entry on the voters that it reads from.
    """
    system, name = split_name(key)
    check_level("--read", read)
    session = _session(system, tokens)
    entry = await client.state.get(system, name, type_name, parent=parent, read=read, session=session)
    if entry is None:
        hint = await _nearest_key(client, system, name, type_name, parent) or other_system(key)
        fail(f"no state under {system}/{name}{hint}", output=output, outcome="not_applied")
    answer = {**_plain(entry), "token": session.tokens(system)[-1]}
    if entry.expires_at is not None:
        answer["expires_at"] = entry.expires_at
    fields = message_fields(client)
    if output == "json":
        click.echo(json.dumps(await fields.add(answer)))
    else:
        click.echo(await readable_with(fields, entry.type_name, entry.value))
    await warn_of_outdated_entries(client, system, [entry])


@command.command(name="list")
@click.argument("prefix", metavar="[SYSTEM/][PREFIX]", default="")
@click.option("--parent", default="", metavar="TEMPLATE", help="Only the states of this template's instances.")
@click.option("--limit", type=click.IntRange(min=1), default=1000, show_default=True, help="Maximum number of entries.")
@click.option("--read", metavar="LEVEL", help="Consistency level: local, to(n), majority or all. Default: local.")
@client_command
async def list_entries(client: Client, *, output: str, prefix: str, parent: str, limit: int, read: str | None) -> None:
    """List the entries of a system whose keys begin with a prefix.

    A level above local repairs the entries on the voters that it reads from.
    """
    check_level("--read", read)
    system, name = split_prefix(prefix)
    entries: list[StateEntry] = []
    has_more = False
    async for entry in client.state.list(system, name, parent=parent, page_size=min(limit + 1, 1000), read=read):
        has_more = len(entries) == limit
        if has_more:
            break
        entries.append(entry)
    await warn_of_outdated_entries(client, system, entries)
    fields = message_fields(client)
    if output == "json":
        more = {"has_more": True} if has_more else {}
        click.echo(json.dumps({"entries": await fields.add([_plain(entry) for entry in entries]), **more}))
        return
    if not entries:
        echo(f"no entries under {visible(system)}/{visible(name)}{await _filled_systems(client, system)}", err=True)
    if has_more:
        echo(f"these are the first {limit}; there are more: see --limit", err=True)
    rows = [
        (
            f"{each.system}/{each.name}",
            each.parent or "-",
            each.type_name,
            await readable_with(fields, each.type_name, each.value),
        )
        for each in entries
    ]
    if any(entry.parent for entry in entries):
        echo_table(("KEY", "PARENT", "TYPE", "VALUE"), rows)
    else:
        echo_table(("KEY", "TYPE", "VALUE"), [(key, *others) for key, _, *others in rows])


@command.command(cls=JsonCommand)
@click.argument("key", metavar="[SYSTEM/]KEY")
@click.argument("operation", default="")
@click.argument("arguments", metavar="[VALUE]...", nargs=-1)
@type_option
@parent_option
@click.option("--write", metavar="LEVEL", help="Consistency level: local, to(n), majority or all. Default: local.")
@operation_id_option
@click.option("--ttl", metavar="TIME", help=f"{_TTL_HELP} Needs no OPERATION.")
@client_command
async def update(  # noqa: PLR0913 - one for each option
    client: Client,
    *,
    output: str,
    key: str,
    operation: str,
    arguments: tuple[str, ...],
    type_name: str,
    parent: str,
    write: str | None,
    operation_id: str,
    ttl: str | None,
) -> None:
    """Apply one operation to an entry.

    crdtmesh state update shops/milk increment 5 --type PNCounter

    crdtmesh state update shops/milk --ttl 1h

    VALUE is JSON or plain text: milk, 5, true, '{"cents": 95}'. For the string 5, write '"5"'. To edit a
    protobuf state, change the fields that `state get` prints, remove "base64", and pass the rest to `set`.

    If the level of --write is not reached within --timeout, the outcome is unknown: the update remains applied and is
    replicated later.
    """
    system, name = split_name(key)
    if not operation and ttl is None:
        raise ConfigError("OPERATION: expected an operation name or --ttl, got neither")
    asked = Operation(operation, tuple(map(typed, arguments)))
    check_level("--write", write)
    asked = await for_node(client, ActorRef(system, name, parent), type_name, asked)
    session = _session(system, ())
    changed, value = await client.state.update(
        system,
        name,
        type_name,
        asked if operation else (),
        parent=parent,
        write=write,
        session=session,
        operation_id=operation_id,
        ttl=ttl_s(ttl),
    )
    fields = message_fields(client)
    if output == "json":
        token = session.tokens(system)[-1]
        click.echo(json.dumps({"changed": changed, "value": await fields.add(plain_json(value)), "token": token}))
    else:
        text = await readable_with(fields, type_name or await type_of(client, (system, name), parent, value), value)
        click.echo(text if changed else f"{text} (unchanged)")


@command.command()
@click.argument("key", metavar="[SYSTEM/]KEY")
@type_option
@parent_option
@click.option("--write", metavar="LEVEL", help="Consistency level: local, to(n), majority or all.")
@client_command
async def delete(client: Client, *, output: str, key: str, type_name: str, parent: str, write: str | None) -> None:
    """Delete an entry. Concurrent changes survive, and the key can be reused immediately."""
    system, name = split_name(key)
    check_level("--write", write)
    session = _session(system, ())
    found = await client.state.delete(system, name, type_name, parent=parent, write=write, session=session)
    if output == "json":
        click.echo(json.dumps({"found": found, "token": session.tokens(system)[-1]}))
    else:
        click.echo("deleted" if found else "nothing there")


@command.command()
@click.argument("updates", metavar="JSON")
@click.option("--system", default="", help="The system of all entries. Default: the setting `system`.")
@parent_option
@click.option("--write", metavar="LEVEL", help="Consistency level: local, to(n), majority or all.")
@operation_id_option
@click.option("--ttl", metavar="TIME", help=f"Applies to each entry. {_TTL_HELP}")
@client_command
async def batch(
    client: Client,
    *,
    output: str,
    updates: str,
    system: str,
    parent: str,
    write: str | None,
    operation_id: str,
    ttl: str | None,
) -> None:
    """Update several entries of one shard atomically.

    The part of a key in braces selects its shard. JSON is a list of [KEY, TYPE, OPERATION, ARGUMENT...], or - for
    standard input. A key may appear more than once.

    crdtmesh state batch '[["{o7}/lines", "ORSet", "add", "milk"], ["{o7}/total", "PNCounter", "increment", 5]]'
    """
    named = system_name(system) or split_name("any")[0]
    text = batch_text(updates)
    check_level("--write", write)
    entries = [await _for_node(client, named, each) for each in _batch(parse_json(text), parent)]
    session = _session(named, ())
    changed, values = await client.state.update_together(
        named, entries, write=write, session=session, operation_id=operation_id, ttl=ttl_s(ttl)
    )
    if output == "json":
        shown_values = [plain_json(value) for value in values]
        click.echo(json.dumps({"changed": changed, "values": shown_values, "token": session.tokens(named)[-1]}))
        return
    rows = [(each.key, readable(each.type_name, value)) for each, value in zip(entries, values, strict=True)]
    echo_table(("KEY", "VALUE"), rows)


async def _for_node(client: Client, system: str, update: EntryUpdate) -> EntryUpdate:

    entry = ActorRef(system, update.key, update.parent)
    given = [update.operations] if isinstance(update.operations, Operation) else update.operations
    return dataclasses.replace(
        update, operations=[await for_node(client, entry, update.type_name, each) for each in given]
    )


def batch_text(updates: str) -> str:
    """Returns the JSON text of a batch; `-` reads it from standard input.

    Raises:
        ConfigError: the text is the name of a file.
    """
    if updates == "-":
        return read_input()
    if os.path.isfile(updates.removeprefix("@")):  # `Path.is_file` would raise for a long text
        raise ConfigError(f"JSON: {updates!r:.64} is a file; to read it, use crdtmesh state batch - < FILE")
    return updates


def _batch(rows: Any, parent: str) -> list[EntryUpdate]:
    """Parses the updates of a batch, and groups them by entry. With a `parent`, all keys are its instances.

    Raises:
        ConfigError: the JSON is not a list of updates.
    """
    found: dict[tuple[str, str], list[Operation]] = {}
    for number, row in enumerate(rows if isinstance(rows, list) else [rows], 1):
        if not isinstance(row, list) or len(row) < 3 or not all(isinstance(part, str) for part in row[:3]):
            got = json.dumps(row, ensure_ascii=False)
            raise ConfigError(
                f"JSON: a list of [KEY, TYPE, OPERATION, ARGUMENT...] expected; item {number} is {got:.64}"
            )
        found.setdefault((row[0], row[1]), []).append(Operation(row[2], tuple(row[3:])))
    if not found:
        raise ConfigError("JSON: at least one update expected, an empty list found")
    return [EntryUpdate(key, type_name, operations, parent) for (key, type_name), operations in found.items()]


def _session(system: str, tokens: tuple[str, ...]) -> Session:
    """A session that has seen the updates of these tokens."""
    session = Session()
    for token in tokens:
        session.saw(system, token, before=())
    return session


def check_level(option: str, text: str | None) -> None:
    """Validates a consistency level before anything is sent.

    Raises:
        ConfigError: the level is invalid; the message names the expected format.
    """
    if not text:
        return

    try:
        parse_level(text)
    except LevelInvalid as error:
        raise ConfigError(f"{option}: {error}") from None


async def _filled_systems(client: Client, system: str) -> str:
    """Returns a hint that names other systems with entries, because the user may have omitted the system."""
    try:
        found = (await client.status()).systems
    except CallError:
        return ""
    others = [f"{visible(each.system)}/" for each in found if each.entries and each.system not in (system, "_mesh")]
    return f"; there are some under {', '.join(others)}" if others else ""


async def _nearest_key(client: Client, system: str, name: str, type_name: str, parent: str) -> str:
    """Returns a hint with the most similar of the system's first keys, or an empty string if none is similar."""
    types: dict[str, list[str]] = {}
    async for entry in client.state.list(system, page_size=KEYS_COMPARED_MAX):
        types.setdefault(entry.key, []).append(entry.type_name)
        if len(types) == KEYS_COMPARED_MAX:
            break
    if (stored := entry_key(name, parent)) in types:
        return f" as {type_name}; it is there as {', '.join(types[stored])}"
    if name in types:
        return "; did you mean the entry without --parent?"
    templates = [template for key, template in map(split_entry_key, types) if key == name and template]
    if templates:
        return f"; did you mean '{system}/{visible(name)}' --parent '{visible(templates[0])}'?"
    for each in types:
        if unicodedata.normalize("NFC", each) == unicodedata.normalize("NFC", name):
            letters = "".join(letter if letter.isascii() else f"\\U{ord(letter):08x}" for letter in visible(each))
            return f"; the key is written with other code points: $'{system}/{letters}'"
    close = difflib.get_close_matches(name, types, n=1)
    if not close:
        return ""
    # Bash expands escapes of unprintable characters only in $'...'.
    mark = "" if close[0].isprintable() else "$"
    return f"; did you mean {mark}'{system}/{visible(close[0])}'?"


def _plain(entry: StateEntry) -> dict[str, Any]:
    names = {"name": entry.name, "parent": entry.parent} if entry.parent else {}
    value = plain_json(entry.value)
    return {"system": entry.system, "key": entry.key, **names, "type": entry.type_name, "value": value}

"""Converts a node's responses to JSON: its status, the members, entries and their changes. No I/O."""

import dataclasses
import json
from typing import Any

from crdtmesh.sdk.client.cluster import ActorInfo, Explanation, Member, NodeStatus, plain_write
from crdtmesh.sdk.client.watch import WatchEvent
from crdtmesh.sdk.entries.entry_changes import EntryChange, EntryChanges
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.sdk.state import StateEntry


def status(found: NodeStatus) -> dict[str, Any]:
    """A node's status, with the keys of `crdtmesh status --format json`."""
    return dataclasses.asdict(found)


def member(found: Member) -> dict[str, Any]:
    """One row of the membership table."""
    return dataclasses.asdict(found)


def actor(found: ActorInfo) -> dict[str, Any]:
    """An available actor, with the schemas of its actions by name."""
    schemas = {
        each.action: {
            "summary": each.summary,
            "argument": json.loads(each.argument or "null"),
            "answer": json.loads(each.answer or "null"),
        }
        for each in found.schemas
    }
    return {**dataclasses.asdict(found), "schemas": schemas}


def entry(found: StateEntry) -> dict[str, Any]:
    """One entry."""
    told = {"system": found.system, "key": found.key, "type": found.type_name, "value": plain_json(found.value)}
    return told if found.expires_at is None else told | {"expires_at": found.expires_at}


def explanation(found: Explanation) -> dict[str, Any]:
    """A node's explanation of an entry, and a peer's if one was named."""
    told = {field.name: getattr(found, field.name) for field in dataclasses.fields(found)}
    told["value"] = plain_json(found.value)
    told["writers"] = [dataclasses.asdict(writer) for writer in found.writers]
    told["writes"] = [*map(plain_write, found.writes)]
    told["peer"] = None if found.peer is None else explanation(found.peer)
    return told


def changes(found: EntryChanges) -> dict[str, Any]:
    """The recent changes of an entry. `before` or `after` is omitted if the entry did not exist at that point."""
    return {
        "system": found.system,
        "key": found.key,
        "type": found.type_name,
        "changes": [*map(_change, found.changes)],
        "revisions": [{"number": number, "value": plain_json(value)} for number, value in found.revisions],
    }


def _change(found: EntryChange) -> dict[str, Any]:
    told: dict[str, Any] = {"at_ms": found.at_ms, "nodes": found.nodes, "is_known": found.is_known}
    if found.was_there:
        told["before"] = plain_json(found.before)
    if found.is_there:
        told["after"] = plain_json(found.after)
    return told | {"action": found.action, "caller": found.caller}


def event(found: WatchEvent) -> dict[str, Any]:
    """A change of replicated state."""
    told: dict[str, Any] = {"kind": found.kind}
    if found.key:
        told |= {"system": found.system, "key": found.key, "type": found.type_name}
    if found.kind in ("present", "changed"):
        told["value"] = plain_json(found.value)
    if found.is_expired:
        told["is_expired"] = True
    return told

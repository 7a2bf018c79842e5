"""Moves the oldest records of a key's companion sets (`operation_ids`) to its journal, and looks ids up in both.

One event removes the records from their set and adds their blocks, so a node has each record in one place or the other.
A record without a stamp took effect when it was written, so it needs no confirmation before it moves.
"""

from collections.abc import Callable, Sequence
from typing import Final

from crdtmesh.common.nested_calls import OUTLINE_CHARS
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.replication.state.entries.operation_ids import NO_JOBS_MS, IdElements, Moved
from crdtmesh.replication.state.journal import blocks
from crdtmesh.replication.state.journal.blocks import Kind, check_of, token_of
from crdtmesh.replication.state.journal.journal import Journal, Part

_SECOND_BYTES: Final = 4


def start_moving(journal: Journal, begin_new_format: Callable[[], bool]) -> Moved:
    """Returns the collector for one update of a set. Only a full window latches the gate of a sole node."""
    return Moved(journal.is_latched(), begin_new_format)


def to_write(journal: Journal, key: EntryKey, moved: Moved, kind: Kind = Kind.RECORDS) -> list[Part]:
    """Returns the changes that store the records that an update takes out of the set of this kind."""
    parts: list[Part] = []
    if moved.records:
        elements = [each for _, _, each in moved.records]
        tokens = [token_of(found) for _, found, _ in moved.records]
        if kind is Kind.RECORDS:
            proofs = [
                (token, (until_ms // 1_000 + 1).to_bytes(_SECOND_BYTES + 1, "big")[1:], check_of(found))
                for token, (until_ms, found, each) in zip(tokens, moved.records, strict=True)
                if operation_ids.is_proof(each)
            ]
            parts += journal.to_write(key, Kind.PROOFS, blocks.of_proofs(proofs)) if proofs else []
            tokens += _hash_tokens(
                [each for until_ms, _, each in moved.records if not operation_ids.is_of_client(until_ms)]
            )
        parts += journal.to_write(key, kind, blocks.of_records(elements, tokens))
    if moved.held:
        elements = [each for _, _, each in moved.held]
        if not journal.has_room_for_held(key):
            elements = [operation_ids.without_result(each) for each in elements]
        tokens = [token_of(found) for _, found, _ in moved.held] + _hash_tokens(elements)
        block = blocks.of_records([*elements, *moved.holds], tokens, moved.owners)
        parts += journal.to_write(key, Kind.HELD_RECORDS, block)
    return parts


def _hash_tokens(elements: Sequence[bytes]) -> list[bytes]:
    """Returns the tokens by which `operation_ids.id_with_hash` must find these records."""
    calls = [operation_ids.hashes_in(each) for each in elements]
    hashes = [text for call in calls for text in (call.likeness, call.untimed, call.outline[:OUTLINE_CHARS]) if text]
    return [token_of(text) for text in hashes]


def records_with(
    journal: Journal, key: EntryKey, ids_entry: EntryView | None, text: str, kind: Kind = Kind.RECORDS
) -> IdElements:
    """Returns the set `ids_entry`, together with the records of an id or of a call's hash that have left it."""
    moved = journal.records(key, text, kind)
    return [*moved, *operation_ids.elements_of(ids_entry)] if moved else ids_entry


def is_repeated(
    journal: Journal,
    key: EntryKey,
    ids_entry: EntryView | None,
    operation_id: str,
    *,
    now_ms: int,
    jobs_ms: int = NO_JOBS_MS,
    owner: bytes = b"",
) -> bool:
    """Whether the set `ids_entry` or the journal proves an id that has not expired, or that is held for `owner`."""
    records: IdElements = ids_entry
    if journal.mentions(key, operation_id):
        if journal.has_done(key, "", operation_id, now_ms):
            return True
        records = records_with(journal, key, ids_entry, operation_id)
    since_ms = operation_ids.held_since_ms(records, operation_id, owner, now_ms)
    return operation_ids.is_repeated(records, operation_id, wall_ms=since_ms, jobs_ms=jobs_ms)

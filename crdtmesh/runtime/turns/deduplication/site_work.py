"""Site work: this mesh's record of the durable calls that other meshes (*sites*) have begun here.

Only the sender stores such a call, so the receiver records when it begins and ends (`deduplication`):

1. A call becomes *open* before its first nested call, route or stateless effect, whose ids are then held for it.
2. It becomes *done* when it succeeds. Its holds end, and a retry, whose reply was lost, succeeds without running.
3. Its record is removed when the site confirms the call (`state.receipts`), or `RETAINED_MS` after its last attempt.

A call that only writes an opaque state needs no record, because its receipt is written with that state. The records of
one site and one actor or template are the elements of a hidden set.

A projection's event is not stored as work either, so it has the same record, in a set without a site. It is open from
its first nested call until it is applied or skipped. It needs no step 2, because the projection's offset proves that.
"""

import struct
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final, NamedTuple, cast

from crdtmesh.common.call_metadata import RECEIPT_METADATA, SITE_WORK_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA
from crdtmesh.common.sites import short_hash, site_in
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import KeyedDots
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import HOLDS_MAX, OVERDUE_MS_MAX, PRUNE_EVERY
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import declared_as
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.state.ancestry import UNKNOWN_BIRTH_MS
from crdtmesh.runtime.state.history.offsets import delivery_in
from crdtmesh.runtime.state.receipts import CALL_CHARS, parse_attempt, receipts_in

MARK: Final[str] = companion_kinds.SITE_WORK.mark
TYPE: Final[str] = companion_kinds.SITE_WORK.type_name

RETAINED_MS: Final = OVERDUE_MS_MAX + 24 * 3_600_000
"""How long a record lasts after an attempt. The site may retry its dead letter for a week."""

RECORDS_MAX: Final = HOLDS_MAX
"""The most records in one set. Beyond this, the oldest done call is forgotten, or else the oldest open call."""

# A retry renews its record at most this often, because a call whose route waits is retried every few seconds.
_RENEWAL_S: Final = 3_600

_FORMAT: Final = struct.Struct(">8sII?")


class _BegunCall(NamedTuple):
    """A call's owner, the Unix seconds of its first and latest attempt, and whether it has yet to succeed."""

    owner: bytes
    first_s: int
    latest_s: int
    is_open: bool


def is_site_work(key: EntryKey) -> bool:
    """Whether an entry is a set of records."""
    return key.type_name == TYPE and MARK in key.key


def open_owners(kernel: Kernel, key: EntryKey) -> set[bytes]:
    """Returns the owners of the open calls in a set."""
    size = _FORMAT.size
    return {each[-size:][:8] for each in _elements(kernel, key) if each[-1]}


def receipt_owners(stored: str) -> list[bytes]:
    """Returns the owners of the calls whose receipts are in a state's tag."""
    return [_owner(site, receipt) for site, receipt in receipts_in(stored)]


def begin(kernel: Kernel, turn: Turn) -> bool:
    """Gives a turn its owner, if it runs a site's durable call. Returns True if that call is done."""
    extra = turn.extra
    if extra is None or RECEIPT_METADATA not in extra.metadata:
        return False
    site = site_in(extra.metadata)
    if not site:
        return False
    owner = _owner(site, extra.metadata[RECEIPT_METADATA])
    records = _records(kernel, turn, [owner])
    if any(not record.is_open for record in records):
        return True
    doubt_ms = min([record.first_s * 1_000 for record in records], default=0)
    turn.extra = extra._replace(work=extra.work._replace(owner=owner, doubt_ms=doubt_ms, born_ms=UNKNOWN_BIRTH_MS))
    turn.is_site_work = True
    if records and max([record.latest_s for record in records]) + _RENEWAL_S < kernel.agreed_ms // 1_000:
        _replace(kernel, turn, records, _BegunCall(owner, doubt_ms // 1_000, kernel.agreed_ms // 1_000, True))
    return False


def begin_nested(kernel: Kernel, turn: Turn) -> None:
    """Gives a turn its owner, if it runs a nested call of a site's stored work, and records that this work is open.

    Nothing confirms such a record, so it lasts for `RETAINED_MS` or until it is displaced. Its holds therefore get only
    spare room, as a job's do, and a displaced hold refuses nothing.
    """
    extra = turn.extra
    if extra is None or SITE_WORK_METADATA not in extra.metadata or (nested := turn.nested) is None:
        return
    owner = bytes.fromhex(short_hash(site_in(extra.metadata), extra.metadata[SITE_WORK_METADATA]))
    metadata = {**extra.metadata, NESTED_METADATA: nested._replace(is_of_job=True).encoded()}
    turn.extra = extra._replace(metadata=metadata, work=extra.work._replace(owner=owner, born_ms=UNKNOWN_BIRTH_MS))
    records, now_s = _records(kernel, turn, [owner]), kernel.agreed_ms // 1_000
    if all(record.latest_s + _RENEWAL_S < now_s for record in records):
        _replace(kernel, turn, records, _BegunCall(owner, now_s, now_s, True))


def keep_open(kernel: Kernel, turn: Turn) -> None:
    """Records that the call of a turn with `is_site_work` is open, unless it has a record."""
    owner, now_s = turn.work.owner, kernel.agreed_ms // 1_000
    if not _records(kernel, turn, [owner]):
        _replace(kernel, turn, [], _BegunCall(owner, now_s, now_s, True))


def open_event(kernel: Kernel, turn: Turn) -> bytes:
    """Records that a projection's event makes nested calls, and returns the owner of their ids."""
    owner, now_s = _event_owner(turn), kernel.agreed_ms // 1_000
    records = _records(kernel, turn, [owner])
    if all(record.latest_s + _RENEWAL_S < now_s for record in records):
        _replace(kernel, turn, records, _BegunCall(owner, now_s, now_s, True))
    return owner


def finish_event(kernel: Kernel, turn: Turn) -> None:
    """Ends the holds of an event that was applied or skipped."""
    if _elements(kernel, _key_of(turn)):
        _replace(kernel, turn, _records(kernel, turn, [_event_owner(turn)]), None)


def _event_owner(turn: Turn) -> bytes:
    delivery = delivery_in(turn.metadata[OPERATION_METADATA])  # as for `Turn.origin`
    assert delivery is not None
    # The ballot changes with each activation.
    return bytes.fromhex(short_hash(str(turn.actor), delivery._replace(ballot=0).operation_id))


def finish(kernel: Kernel, turn: Turn) -> None:
    """Records that the call of a turn with `is_site_work` has succeeded, and forgets the calls that it confirms."""
    owner, now_s, site = turn.work.owner, kernel.agreed_ms // 1_000, site_in(turn.metadata)
    has_receipt = turn.activation is not None and turn.activation.claim.has_ballot
    if has_receipt and not _elements(kernel, _key_of(turn)):
        return
    attempt = parse_attempt(turn.metadata[RECEIPT_METADATA])
    confirmed = [] if attempt is None else [_owner(site, receipt) for receipt in attempt.confirmed]
    ended = _records(kernel, turn, [owner, *confirmed])
    is_needed = not has_receipt or any(record.owner == owner for record in ended)
    _replace(kernel, turn, ended, _BegunCall(owner, now_s, now_s, False) if is_needed else None)


def _replace(kernel: Kernel, turn: Turn, removed: list[_BegunCall], added: _BegunCall | None) -> None:
    key = _key_of(turn)
    elements = _elements(kernel, key)
    if added is not None and elements and (len(elements) % PRUNE_EVERY == 0 or len(elements) >= RECORDS_MAX):
        removed = [*removed, *_outdated(elements, kernel.removal_ms)]
    operations = [Operation("remove", (_FORMAT.pack(*record),)) for record in removed]
    if added is not None:
        operations.append(Operation("add", (_FORMAT.pack(*added),)))
    if operations:
        ttl_ms = None if added is None else RETAINED_MS  # renewing it takes a second entry's write
        with suppress(CrdtError, ReplicationError):  # the call's ids then last for the deduplication window
            kernel.replica.apply(Update(key, operations, ttl_ms=ttl_ms), wall_ms=kernel.wall_ms)


def _outdated(elements: Collection[bytes], now_ms: int) -> list[_BegunCall]:
    """Returns some records that have expired, or else those that must make room."""
    records = [_BegunCall(*_FORMAT.unpack(each[-_FORMAT.size :])) for each in elements if len(each) >= _FORMAT.size]
    outdated = sorted([record for record in records if record.latest_s * 1_000 + RETAINED_MS < now_ms])
    if not outdated and len(records) >= RECORDS_MAX:
        outdated = sorted(records, key=lambda record: (record.is_open, record.latest_s, record.owner))
    return outdated[: min(PRUNE_EVERY, RECORDS_MAX // 2)]


def _records(kernel: Kernel, turn: Turn, owners: Iterable[bytes]) -> list[_BegunCall]:
    """Returns the records of these owners. An owner has several if nodes have written them concurrently."""
    joined = b"".join(_elements(kernel, _key_of(turn)))
    found = []
    for owner in owners:
        start = joined.find(owner)
        while 0 <= start <= len(joined) - _FORMAT.size:
            found.append(_BegunCall(*_FORMAT.unpack_from(joined, start)))
            start = joined.find(owner, start + _FORMAT.size)
    return found


def _elements(kernel: Kernel, key: EntryKey) -> Collection[bytes]:
    """Returns the encoded elements of a set. Each ends with the bytes of its record."""
    view = kernel.replica.read(key)
    return () if view is None else cast("KeyedDots", view.store).keys


def _owner(site: str, receipt: str) -> bytes:
    return bytes.fromhex(short_hash(site, receipt[:CALL_CHARS]))


def _key_of(turn: Turn) -> EntryKey:
    # Nested calls have a set of their own, because their records would displace those of done calls.
    kind = "-nested" if SITE_WORK_METADATA in turn.metadata and RECEIPT_METADATA not in turn.metadata else ""
    return EntryKey(turn.actor.system, f"{declared_as(turn.actor).name}{MARK}{site_in(turn.metadata)}{kind}", TYPE)

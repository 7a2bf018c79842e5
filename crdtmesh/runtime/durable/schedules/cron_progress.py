"""Cron buckets: the progress of many schedules in one linearizable register.

Ten thousand schedules can be due at the same moment, and a register for each would take ten thousand consensus rounds.
The schedules of an actor and its instances therefore share `CRON_BUCKETS` registers, and one write claims the due
occurrences of a whole bucket.

    key      state key of the declared actor, CRON_MARK, number of the bucket
    value    for each schedule: a hash of its key, its last claimed occurrence, and the last occurrence that got a call

If an occurrence has a UTC offset, the value begins with `_WITH_OFFSETS`, and each record ends with one. Only then is
its length odd.
"""

import struct
from collections.abc import Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, address_of, declared_as, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.state.durable_calls import turn_name

CRON_MARK: Final[str] = companion_kinds.CRON.mark
"""Key infix, after an actor's key, of its cron schedules and of the registers that store their progress."""

CRON_BUCKETS: Final = 64
"""How many registers hold the progress of the cron schedules of one actor or template.

More registers make each value smaller, and fewer registers need fewer writes. With 10,000 schedules, a register holds
about 156 of them and takes 4 kB.
"""

_NUMBER_DIGITS: Final = 2
_NAME_BYTES: Final = 8
_RECORD: Final = struct.Struct(f">{_NAME_BYTES}sQQ")
_OFFSET_RECORD: Final = struct.Struct(f">{_NAME_BYTES}sQQi")
_WITH_OFFSETS: Final = b"\x01"
_NO_OFFSET: Final = -(1 << 31)


class CronProgress(NamedTuple):
    """How far a cron schedule has got. An *occurrence* is one of its due times.

    Attributes:
        last_ms: the last occurrence that a node has handled, by storing a call or by skipping it, in Unix milliseconds.
        call_ms: the last occurrence that got a call.
        offset_s: the UTC offset at `last_ms` by that node's rules of the zone, if known; see `CronTimes.resume_ms`.
    """

    last_ms: int = 0
    call_ms: int = 0
    offset_s: int | None = None


NO_PROGRESS: Final = CronProgress()


def actor_of(key: EntryKey) -> ActorAddress:
    """Returns the actor that a cron entry belongs to. The entry is a schedule, or a register of schedules' progress."""
    return address_of(key.system, key.key.partition(CRON_MARK)[0])


def name_in_bucket(schedule: EntryKey) -> bytes:
    """Returns the hash that identifies a cron schedule within a register that holds many schedules' progress."""
    return blake2b(schedule.key.encode(), digest_size=_NAME_BYTES).digest()


def bucket_of(schedule: EntryKey) -> EntryKey:
    """Returns the key of the register that holds a schedule's progress. Many schedules share such a *bucket*."""
    number = name_in_bucket(schedule)[0] % CRON_BUCKETS
    declared = state_key(declared_as(actor_of(schedule)))
    return EntryKey(schedule.system, f"{declared}{CRON_MARK}{number:0{_NUMBER_DIGITS}x}", OPAQUE_TYPE)


def is_bucket(key: EntryKey) -> bool:
    """Whether a cron entry holds the progress of many schedules (a bucket), and not the definition of one schedule."""
    return len(key.key.rpartition(SEPARATOR)[2]) == _NUMBER_DIGITS


def proposer_of(bucket: EntryKey) -> ActorAddress:
    """Returns a synthetic actor address that is used to choose which node writes a register of cron progress.

    The node that owns the address writes the register. Each register has a different address, which spreads an actor's
    registers over the nodes that host the actor.
    """
    actor = actor_of(bucket)
    return ActorAddress(bucket.system, bucket.key.rpartition(SEPARATOR)[2], actor.name)


def tick_name(schedule: EntryKey, tick_ms: int) -> str:
    """Returns the operation id for the call that a schedule makes at `tick_ms`. It is the same on every node."""
    return turn_name((schedule.system, schedule.key), str(tick_ms))


def read_bucket(value: object) -> dict[bytes, CronProgress]:
    """Decodes the progress of cron schedules from `encode_bucket`'s format. Any other value gives an empty dict."""
    if not isinstance(value, bytes):
        return {}
    if value.startswith(_WITH_OFFSETS) and len(value) % _OFFSET_RECORD.size == len(_WITH_OFFSETS):
        return {
            name: CronProgress(last_ms, call_ms, None if offset_s == _NO_OFFSET else offset_s)
            for name, last_ms, call_ms, offset_s in _OFFSET_RECORD.iter_unpack(value[len(_WITH_OFFSETS) :])
        }
    if len(value) % _RECORD.size:
        return {}
    return {name: CronProgress(last_ms, call_ms) for name, last_ms, call_ms in _RECORD.iter_unpack(value)}


def encode_bucket(taken: Mapping[bytes, CronProgress]) -> bytes:
    """Encodes the progress of cron schedules, keyed by the hashes from `name_in_bucket`, as fixed-size records."""
    if all(each.offset_s is None for each in taken.values()):
        return b"".join([_RECORD.pack(name, each.last_ms, each.call_ms) for name, each in taken.items()])
    records = [
        _OFFSET_RECORD.pack(name, each.last_ms, each.call_ms, _NO_OFFSET if each.offset_s is None else each.offset_s)
        for name, each in taken.items()
    ]
    return _WITH_OFFSETS + b"".join(records)

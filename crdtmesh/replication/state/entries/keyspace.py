"""Valid names of systems and keys, and the hash that assigns a key to a shard.

The keys of a system are spread over a fixed number of shards, each with its own sequence of dots. The number of shards
is a constant of the cluster. Every message and every shard row on disk carries it, and a mismatch is rejected. The
shard depends only on a hash of the key, not on the type, so all types under one key share a shard.

If a key contains a hash tag in braces, only the tag is hashed, as in Redis Cluster. `cart/{alice}` and `orders/{alice}`
share a shard, so one event can change both.
"""

import hashlib
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.replication.errors import BatchInvalid, LimitExceeded, shown
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.options import KEY_BYTES_MAX, KEYS_PER_UPDATE_MAX, SYSTEM_BYTES_MAX
from crdtmesh.replication.outputs import EntryKey

_PERSON: Final = b"crdtmesh shard"

# Size of the cache of shard numbers by key (about 1 MB). A lookup is ten times faster than hashing.
_REMEMBERED: Final = 4_096


def co_located(key: str) -> str:
    """Returns the part of a key that selects its shard: the text in its first braces, if any, or the whole key.

    A suffix after a zero byte is ignored, so that a hidden entry (such as an expiry time) is in the same shard as the
    entry that it belongs to.
    """
    key = key.partition("\0")[0]
    start = key.find("{")
    if start < 0:
        return key
    stop = key.find("}", start)
    return key[start + 1 : stop] if stop > start + 1 else key


@lru_cache(maxsize=_REMEMBERED)
def shard_number(key: str, shards: int) -> int:
    """Returns the shard number of a key, which is the same on every node and after every restart."""
    digest = hashlib.blake2b(co_located(key).encode(), digest_size=8, person=_PERSON).digest()
    return int.from_bytes(digest, "big") % shards


def require_batch(keys: Sequence[EntryKey], *, shards: int) -> None:
    """Checks that these entries can be changed atomically by one update.

    Raises:
        BatchInvalid: an entry is listed twice, or the entries are in different systems or shards.
        LimitExceeded: there are no entries or too many.
    """
    if not 1 <= len(keys) <= KEYS_PER_UPDATE_MAX:
        raise LimitExceeded(f"1 to {KEYS_PER_UPDATE_MAX} entries in one update expected, {len(keys)} found; split it")
    if len(set(keys)) < len(keys):
        raise BatchInvalid("an entry is named twice in one update; put its operations together")
    first = keys[0]
    for key in keys[1:]:
        if key.system != first.system:
            raise BatchInvalid(f"entries of one system expected, {first.system!r:.64} and {key.system!r:.64} found")
        if shard_number(key.key, shards) != shard_number(first.key, shards):
            raise BatchInvalid(
                f"keys of one shard expected, {key_text(first.key)} and {key_text(key.key)} are in different shards; "
                "give them a common part in braces, which picks the shard, such as {order-7}/lines and {order-7}/total"
            )


def require_name(key: EntryKey) -> None:
    """Validates the system and key of an entry. An internal suffix (after `SEPARATOR`) does not count toward the limit.

    Raises:
        LimitExceeded: the system or the key is empty or too long.
    """
    checked_system(key.system)
    if not 0 < len(key.key.partition(SEPARATOR)[0].encode()) <= KEY_BYTES_MAX:
        raise LimitExceeded(f"a key of 1 to {KEY_BYTES_MAX} bytes expected, {shown(key.key)} found")


def checked_system(system: str) -> str:
    """Validates and returns the name of a system.

    Raises:
        LimitExceeded: the name is empty or too long.
    """
    if not 0 < len(system.encode()) <= SYSTEM_BYTES_MAX:
        raise LimitExceeded(f"a system name of 1 to {SYSTEM_BYTES_MAX} bytes expected, {shown(system)} found")
    return system

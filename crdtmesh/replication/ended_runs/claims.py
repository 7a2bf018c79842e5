"""The replicated records of `succession`: each run's claim to its predecessors, and each member's confirmations."""

import hashlib
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.codec import Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, REPLICA_ID_BYTES
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.systems import Systems

CLAIMS_KEY: Final[EntryKey] = mesh_kinds.RUN_CLAIMS.key()
"""Maps a run's replica id, in hex, to its `Claim`. A run replaces the claims of its predecessors."""

CONFIRMATIONS_KEY: Final[EntryKey] = mesh_kinds.RUN_CONFIRMATIONS.key()
"""Maps a member's name to the concatenated digests of the claims that it has confirmed."""

LAGGING: Final = bytes(REPLICA_ID_BYTES)
"""Stands among the settled runs of a claim whose heir keeps the lag."""

_DIGEST_BYTES: Final = 8


class Claim(NamedTuple):
    """A run's claim to be the heir of ended runs.

    Attributes:
        run: the heir's replica id.
        node: the name of its node.
        settled: predecessors whose events need no comparison, because they are sealed or contested; oldest first.
        recent: the other predecessors.
        since_ms: since when the node's claims have lacked a confirmation.
        digest: the heir's result of `digest_of`. Empty if the node has left, and offers its runs to another node.
    """

    run: bytes
    node: str
    settled: tuple[bytes, ...]
    recent: tuple[bytes, ...]
    since_ms: int
    digest: bytes


def writing(claim: Claim) -> Operation:
    """Returns the operation that stores a claim."""
    fields = (claim.node, b"".join(claim.settled), b"".join(claim.recent), claim.since_ms, claim.digest)
    return Operation("put", (claim.run.hex(), (claim.run, *fields)))


def read_claims(systems: Systems) -> dict[bytes, Claim]:
    """Returns the well-formed claims by run."""
    found: dict[bytes, Claim] = {}
    for value in _read_map(systems, CLAIMS_KEY).values():
        if isinstance(value, list | tuple) and [type(each) for each in value] == [bytes, str, bytes, bytes, int, bytes]:
            run, node, settled, recent, since_ms, digest = value
            settled_runs = _split(settled, REPLICA_ID_BYTES)
            found[run] = Claim(run, node, settled_runs, _split(recent, REPLICA_ID_BYTES), since_ms, digest)
    return found


def read_confirmations(systems: Systems) -> dict[str, tuple[bytes, ...]]:
    """Returns the digests that each member has confirmed."""
    stored = _read_map(systems, CONFIRMATIONS_KEY)
    return {node: _split(value, _DIGEST_BYTES) for node, value in stored.items() if isinstance(value, bytes)}


def uncontested(claim: Claim, claims: Mapping[bytes, Claim]) -> frozenset[bytes]:
    """Returns the predecessors of a claim that no rival claims too, such as a run on a copy of the same disk."""
    runs = frozenset((*claim.settled, *claim.recent))
    rivals = [other for other in claims.values() if other.run != claim.run and other.run not in runs]
    return runs.difference([run for rival in rivals for run in (*rival.settled, *rival.recent)])


def digest_of(claim: Claim, claims: Mapping[bytes, Claim], members: Collection[str], systems: Systems) -> bytes:
    """Hashes this node's view of a claim: the members, the uncontested predecessors, and their applied events."""
    runs = uncontested(claim, claims)
    hashed = hashlib.blake2b(claim.run, digest_size=_DIGEST_BYTES)
    hashed.update("\0".join(sorted(members)).encode())
    hashed.update(b"".join(sorted(runs)))
    hashed.update(applied_events(runs.intersection(claim.recent), systems))
    return hashed.digest()


def applied_events(runs: Collection[bytes], systems: Systems) -> bytes:
    """Returns the canonical encoding of the events of these runs that are applied in users' systems."""
    found: list[bytes] = []
    for system in systems.all():
        if system.name == MESH_SYSTEM:
            continue
        starts = sorted([replica << DOT_BITS for run in runs if (replica := system.table.find(run)) is not None])
        ranges = [bound for start in starts for bound in (start + 1, start + N_MAX + 1)]
        for shard in system:
            if bounds := shard.applied.among(ranges):
                writer = Writer(system.table)
                writer.text(system.name)
                writer.integer(shard.number)
                writer.context(CausalContext.of_bounds(system.table, bounds))
                found.append(writer.finish())
    return b"".join(found)


def _read_map(systems: Systems, key: EntryKey) -> Mapping[str, Any]:
    entry = systems.read(key)
    value = None if entry is None else entry.value()
    return value if isinstance(value, Mapping) else {}


def _split(data: bytes, width: int) -> tuple[bytes, ...]:
    return tuple([data[at : at + width] for at in range(0, len(data), width)])

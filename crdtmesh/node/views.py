"""Status views: a node's peers and its state as `status` and `explain` show them."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, Protocol

from crdtmesh.common.terminal_text import entry_text
from crdtmesh.config.settings import NodeConfig
from crdtmesh.edge.grpc_api.cluster import PeerSilent, TypeUnclear
from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.links import LinkManager
from crdtmesh.node.actors.announcer import Announcer
from crdtmesh.node.members.membership import Membership
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.node.voting.voters import Voters
from crdtmesh.node.warnings.table import Condition
from crdtmesh.observability.descriptors import descriptors
from crdtmesh.observability.memory import MemoryWatch
from crdtmesh.observability.metrics import VoterGauges
from crdtmesh.observability.stalls import StallWatch
from crdtmesh.replication.outputs import EntryKey, Explanation
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.durable.messages.limits import COUNT_MAX
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import MajorityStatus, PeerStatus, SystemStatus

EXPLAIN_TIMEOUT_NS: Final = 5_000_000_000
"""A peer that has a link answers within a round trip and a commit."""

# Of the limit: status has to tell of it while it can still be asked.
DESCRIPTORS_SHARE_MAX: Final = 0.9

_HOUR_MS: Final = 3_600_000


class Listening(Protocol):
    """A node with its addresses."""

    config: NodeConfig

    @property
    def gossip_address(self) -> str:
        """host:port, as the others."""

    @property
    def link_address(self) -> str:
        """Of the peer links."""

    @property
    def grpc_address(self) -> str:
        """Of the gRPC endpoint."""

    @property
    def http_address(self) -> str:
        """Of the HTTP endpoint."""


def listeners(node: Listening, joining: Sequence[str]) -> list[str]:
    """The addresses on which a node listens; `joining` are those for new machines."""
    return [
        f"gossip {node.gossip_address}",
        *joining,
        f"links {node.link_address}",
        f"grpc {node.grpc_address}",
        f"grpc unix:{node.config.socket_path}",
        f"http {node.http_address}",
        f"http unix:{node.config.http_socket_path}",
    ]


def own_ports(node: Listening) -> frozenset[int]:
    """The TCP and UDP ports of a node."""
    addresses = node.gossip_address, node.link_address, node.grpc_address, node.http_address
    return frozenset(int(address.rpartition(":")[2]) for address in addresses)


def peer_views(replica: Replica, manager: LinkManager, membership: Membership) -> list[PeerStatus]:
    """The other nodes: those of the membership, and those with a link."""
    links = {link.peer: link for link in manager.links()}
    return [
        PeerStatus(
            name=name,
            linked=name in links,
            awaits_repair=name in replica.lagging,
            queued_bytes=sum(links[name].queued_bytes) if name in links else 0,
        )
        for name in sorted({*links, *membership.peers()})
    ]


def reached(engine: Engine, node: str) -> set[str]:
    """The voters that can confirm writes to this node, itself included: those with a link, regardless of gossip."""
    return {name for name in engine.replica.voter_list().voters if name == node or engine.runtime.reaches(name)}


def majority_view(replica: Replica, present: Collection[str]) -> MajorityStatus:
    """The voters and how many may be away; `present` are those that answer, see `reached`."""
    listed = replica.voter_list()
    return MajorityStatus(
        list=f"{listed.configuration_id:08x}" if listed.voters else "",
        voters=listed.voters,
        missing=tuple(name for name in listed.voters if name not in present),
        may_be_away=max(0, len(listed.voters) - listed.majority),
    )


def removal_refused(name: str, majority: MajorityStatus, older: Sequence[str]) -> str:
    """Why a node is not taken off the voter list, and a remedy; `older` are the voters that have to be upgraded."""
    if older:
        return (
            f"{name!r:.64} stays on the voter list until all other voters run this version: "
            f"{', '.join(older):.200} may remove nodes concurrently. Upgrade them; if they are gone permanently, "
            "use --force while nobody else removes a node"
        )
    return (
        f"{name!r:.64} stays on the voter list: a majority of its {len(majority.voters)} voters has to agree, "
        f"and too few answer (missing: {', '.join(majority.missing):.200}). Start one of them. If they are gone "
        "permanently, use --force: acknowledged updates that no remaining node has are then lost; if they still run "
        "elsewhere, both sides continue as separate clusters"
    )


def voter_gauges(replica: Replica, present: Collection[str], unable: Collection[str] = ()) -> VoterGauges:
    """The voters as numbers; `unable` are those of the present members that can't confirm writes now."""
    listed = replica.voter_list()
    missing = sum(name not in present for name in listed.voters)
    able = sum(name in present and name not in unable for name in listed.voters)
    if not listed.voters and not listed.awaited:
        able = 1  # a node that is alone counts from its first entry on
    return VoterGauges(len(listed.voters), missing, able - listed.majority, listed.configuration_id)


def warnings_of(
    engine: Engine,
    security: NodeSecurity,
    membership: Membership,
    voters: Voters,
    manager: LinkManager,
    *,
    bootstrapper: Bootstrapper,
    announcer: Announcer,
) -> Iterator[str]:
    """The warnings that are looked up for each status; the announcer knows the nodes that have to be upgraded."""
    used, most = descriptors()
    if used >= DESCRIPTORS_SHARE_MAX * most:
        yield Condition.DESCRIPTORS_USED.says(used=used, most=most)
    yield from engine.replica.audit_warnings()
    for actor, _, messages, since_ms, _ in engine.runtime.backlogs():
        hours = (wall_clock_ms() - since_ms) // _HOUR_MS
        if hours or messages > COUNT_MAX // 2:  # longer than a restart takes, or soon too many
            yield Condition.LISTENER_AWAY.says(actor=str(actor), messages=messages, hours=hours)
    yield from security.warnings()
    yield from membership.warnings(voters.everyone(), linked={link.peer for link in manager.links()})
    for name, trouble in manager.troubles().items():
        if not membership.is_suspect(name):  # it does not answer gossip either: no port of its own is to blame
            yield Condition.NO_LINK.says(name=name, trouble=trouble)
    told: set[str] = set()
    for condition, older in (
        (Condition.OLD_VOTER, announcer.awaits),
        (Condition.OLD_AND_FORGETFUL, announcer.forgetful),
        (Condition.OLD_AND_IDLE, announcer.idle),
        (Condition.OLD_AND_UNFENCED, announcer.unfenced),
    ):
        yield from (condition.says(name=name) for name in older if name not in told)
        told |= {*older}
    yield from (Condition.VOTER_WITHOUT_DATA.says(name=name) for name in voters.without_disk())
    yield from (Condition.PEER_AWAITED.says(name=name) for name in bootstrapper.awaited)
    if bootstrapper.values_yielded:
        yield Condition.VALUES_GIVEN.says(count=bootstrapper.values_yielded)


def named_counters(
    engine: Engine, stalls: StallWatch, memory: MemoryWatch, *others: Mapping[str, int]
) -> dict[str, int]:
    """Counts since the start, under the names that status shows."""
    found = {
        **engine.counters.named(),
        "loop.stalls": stalls.count,
        "loop.stall_worst_ms": round(stalls.worst_s * 1000),
        "actor.put_out_early": engine.runtime.put_out_early,
        "memory.short": memory.count,
        **{f"replication.{name}": count for name, count in engine.replica.counters().items()},
    }
    for counters in others:
        found.update(counters)
    return found


async def system_views(replica: Replica, *, digests: bool) -> list[SystemStatus]:
    """The actor systems that this node holds; digests cost O(entries), and let others have their turns."""
    return [
        SystemStatus(
            system=shard.system,
            entries=shard.entries,
            events=shard.events,
            voters=replica.voters(shard.system),
            digest=await _digest(replica, shard.system) if digests else "",
        )
        for shard in replica.summary()
    ]


async def _digest(replica: Replica, system: str) -> str:
    digest = b""
    for digest in replica.digesting(system):  # noqa: B007 - the last one is the digest
        await asyncio.sleep(0)
    return digest.hex()


def named_entry(replica: Replica, key: EntryKey, *, system: str) -> EntryKey:
    """The entry of a key whose type or system may have been left out; without a system it is of the given one.

    Raises:
        TypeUnclear: the key has no type, and there is not exactly one entry under it.
    """
    system = key.system or system
    known = (EntryKey(system, key.key, name) for name in replica.types_of(system, key.key))
    types = [key.type_name] if key.type_name else [each.type_name for each in known if replica.read(each)]
    if len(types) != 1:
        several = f"several types under this key ({', '.join(types)}); name one"
        raise TypeUnclear(several if types else f"no state under {entry_text(system, key.key)}")
    return EntryKey(system, key.key, types[0])


async def explained(engine: Engine, key: EntryKey, peer: str, *, system: str) -> tuple[Explanation, Explanation | None]:
    """See `ClusterView.explain`; a key without a system is of the given one."""
    named = named_entry(engine.replica, key, system=system)
    explanation = await engine.requests.explained(named)
    await engine.committed()
    if not peer:
        return explanation, None
    theirs = await engine.requests.explain_at(peer, named, timeout_ns=EXPLAIN_TIMEOUT_NS)
    if theirs is None:
        raise PeerSilent(f"{peer!r:.64} has no link to this node, or did not answer in time; see crdtmesh members")
    return explanation, theirs

"""Departures from the voter lists: a node hands over its state, then it is taken off.

`leave` takes off a node that goes for good, `depart` one whose data goes with it, and `remove_member` one that is gone.

A rolling update of containers brings nodes of new names. Without a departure the old names go on counting: after two of
three nodes were replaced, three of five voters are gone, and calls that need a majority get no answer any more.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.cluster import MajorityMissing, MemberAlive
from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.engine.ports import CommitLost, LevelUnreached
from crdtmesh.node import views
from crdtmesh.node.members.membership import Membership
from crdtmesh.node.rights.counter_rights import first_answer
from crdtmesh.node.voting.removals import Removals
from crdtmesh.node.voting.voters import Voters
from crdtmesh.observability import logs
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM, voters_key
from crdtmesh.runtime.announcements import entry_key

Lacking = Callable[[], Awaitable[Mapping[str, int]]]
Linked = Callable[[], Collection[str]]

_LOG: Final = logging.getLogger(__name__)

DEPARTURE_TIMEOUT_S: Final = 5.0
# A peer that lacks events gets them by the next repair, within a second.
REPAIR_PERIOD_S: Final = 0.1

# A node that joins takes over one shard after the other, and counts each when it is whole.
SHARD_TIMEOUT_S: Final = 20.0
# So many events may be on their way between nodes that are written to all the time: no reason to wait for long.
EVENTS_IN_FLIGHT_MAX: Final = 1_000

# How long a handover over a live link may show no progress. Progress is counted in whole events, and a single event
# of 3 MiB takes 25 s at 1 Mbit/s.
LINKED_STALL_S_MAX: Final = 60.0
# How long a linked peer has for its first response. Requests travel by UDP, and each attempt takes up to a second.
LINKED_RESPONSE_TIMEOUT_S: Final = 5.0

# A wait that takes longer is for a peer that has no link, or for a majority that is not there.
RESPONSE_TIMEOUT_S: Final = 2.0
SPREAD_TIMEOUT_NS: Final = 2_000_000_000


async def spread(engine: Engine) -> None:
    """Has a majority hold all writes that one has confirmed, before the voter list gets shorter; ends after a while.

    Three of five have a write, and two of them leave, one after the other. The two that never had it are a majority of
    the three that stay.
    """
    reads = [
        engine.requests.read_range_at(system, "", MAJORITY, timeout_ns=SPREAD_TIMEOUT_NS)
        for system in engine.replica.systems()
    ]
    await asyncio.gather(*reads, return_exceptions=True)


async def _await_voter_status(voters: Voters, peers: Collection[str]) -> None:
    """Waits until this node knows which of its peers vote; gives up after a while.

    A node counts while it is alone. If it stops as soon as others have found it, it would take itself for the last
    voter, and stay on their lists.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            while voters.undeclared(peers):  # noqa: ASYNC110 - a repair tells nobody
                await asyncio.sleep(REPAIR_PERIOD_S)


def heirs(voters: Voters, peers: Collection[str]) -> Collection[str]:
    """The peers that vote, if any, else all: voters stay, while other pods may be about to be scaled away, too."""
    known = voters.of(MESH_SYSTEM)
    return [peer for peer in peers if peer in known] or peers


async def leave(
    removals: Removals, peers: Collection[str], *, lacking: Lacking | None = None, linked: Linked = tuple
) -> None:
    """Takes this node off the lists for good. Where no majority answers it goes on counting, and the log says so.

    Its machine may be given back as soon as it has stopped, so `handed_over` comes first, if `lacking` is given.
    """
    voters = removals.voters
    if lacking is not None:
        await handed_over(lacking, heirs(voters, peers), linked=linked)
    await _await_voter_status(voters, peers)
    await spread(removals.engine)
    voters.leave()
    try:
        async with asyncio.timeout(DEPARTURE_TIMEOUT_S):
            if await removals.remove(voters.node):
                await removals.propagate()
    except (CommitLost, LevelUnreached, TimeoutError):
        logs.event(_LOG, logging.WARNING, "voters.not_departed", staying=len(voters.of(MESH_SYSTEM)) - 1)


async def handed_over(lacking: Lacking, peers: Collection[str], *, linked: Linked = tuple) -> bool:
    """Waits until a peer has all events of this node, for as long as there is progress. Returns True if one has them.

    Containers without volumes are replaced one after the other, each as soon as the previous one runs. With a large
    state, the new nodes hold only parts of it when the last old node is stopped.

    Args:
        lacking: asks the peers how many events each of them lacks. Peers that don't respond are left out.
        peers: names of the nodes that may take over the state.
        linked: returns the peers that have a link now. While one of `peers` has, a stall may last much longer.
    """
    clock = asyncio.get_running_loop().time
    least, since_s = sys.maxsize, clock()
    while True:
        fewest = min((events for name, events in (await lacking()).items() if name in peers), default=sys.maxsize)
        if fewest == 0 or not peers:
            return fewest == 0
        if fewest < least:
            if least == sys.maxsize:
                logs.event(_LOG, logging.INFO, "state.handing_over", events=fewest)
            least, since_s = fewest, clock()
        has_response, is_linked = least < sys.maxsize, any(peer in peers for peer in linked())
        if is_linked:
            stall_s_max = LINKED_STALL_S_MAX if has_response else LINKED_RESPONSE_TIMEOUT_S
        else:
            stall_s_max = SHARD_TIMEOUT_S if has_response and least > EVENTS_IN_FLIGHT_MAX else RESPONSE_TIMEOUT_S
        if clock() - since_s > stall_s_max:
            if has_response and (is_linked or least > EVENTS_IN_FLIGHT_MAX):
                logs.event(_LOG, logging.WARNING, "state.not_handed_over", events=least)
            return False
        await asyncio.sleep(REPAIR_PERIOD_S)


async def depart(removals: Removals, peers: Collection[str], *, lacking: Lacking | None = None) -> bool:
    """Takes this node, which is drained, off the lists if a voter that stays has all its events; whether one has.

    A node that is drained answers no questions. So of several that stop at once each one relies on a later one, and the
    last one stays on the lists: they are never empty, which would let every node that starts count alone.
    """
    engine, voters, key = removals.engine, removals.voters, voters_key(MESH_SYSTEM)
    if lacking is not None:
        await handed_over(lacking, peers)
    await _await_voter_status(voters, peers)
    staying = [peer for peer in peers if peer in voters.of(MESH_SYSTEM)]
    try:
        async with asyncio.timeout(DEPARTURE_TIMEOUT_S):
            while staying and not set(staying) - engine.replica.lagging:  # noqa: ASYNC110 - a repair tells nobody
                await asyncio.sleep(REPAIR_PERIOD_S)
            found = await first_answer(engine, [peer for peer in staying if peer not in engine.replica.lagging], key)
            if found is None:
                return False
            voters.leave()
            systems = await removals.remove(voters.node)
            await engine.committed()
            # Events that were sent before the question are there when the answer comes.
            await first_answer(engine, [found[0]], key)
    except (CommitLost, LevelUnreached, TimeoutError):
        logs.event(_LOG, logging.WARNING, "voters.not_departed", staying=len(staying))
        return False
    logs.event(_LOG, logging.INFO, "voters.departed", systems=len(systems), staying=found[0])
    return True


async def remove_member(removals: Removals, membership: Membership, name: str, *, is_forced: bool) -> list[str]:
    """Takes a node that is gone off the voter lists, and has all members forget it; see `ClusterView.remove_member`."""
    if not is_forced and membership.is_present(name):
        raise MemberAlive(f"{name!r:.64} is alive: stop it first, or run crdtmesh leave there")
    engine = removals.engine
    await spread(engine)
    try:
        systems = removals.voters.replace(name) if is_forced else await removals.remove_lost(name)
    except LevelUnreached:
        majority = views.majority_view(engine.replica, views.reached(engine, removals.voters.node))
        raise MajorityMissing(views.removal_refused(name, majority, removals.awaited_for(name))) from None
    membership.remove(name)
    if not membership.is_present(name):  # nor is an upgrade of its version waited for
        with contextlib.suppress(ReplicationError):
            engine.replica.update(entry_key(name), [Operation("clear")], ticket=None, wall_ms=wall_clock_ms())
    await engine.committed()
    return systems

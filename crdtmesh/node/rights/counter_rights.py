"""Transfers a stopping node's bounded-counter rights to nodes that keep running.

Rights belong to a replica id, and a node has a new id after each start. Rights that a stopped node still holds are
included in the counter's value, but can't be spent until they are reclaimed. For example, a node holds all rights to a
stock of 10 and stops. Without the transfer, the other nodes read 10 but reject `decrement 1`.

If every node did that, the last node to stop in the evening would hold all rights, and the others could sell nothing
without it in the morning. A voter therefore keeps its rights if the voters that are off could form a majority. Every
majority then has a node that kept its rights. A node that does transfer them evens out the shares of all running
voters, including those that have never sold, because any of them may be the one that stays off.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.counters.counter_bounded import BOUNDED_COUNTER
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.observability import logs
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.state.counter_shares import own_rights, rights_in

_LOG = logging.getLogger(__name__)

TRANSFER_TIMEOUT_S: Final = 5.0
"""Timeout for transferring counter rights to a peer.

A transfer takes two round trips and a commit, unless there are tens of thousands of counters.
"""

_ASK_TIMEOUT_NS: Final = 1_000_000_000

AT_ONCE: Final = 16
"""Counters to handle before yielding to the event loop. That takes about 30 ms if each has a hundred unfolded rows."""

RightsIn = Callable[[Replica, Sequence[EntryKey], Sequence[str]], Mapping[str, Mapping[EntryKey, int]]]
"""Finds the rights of the given runs in the given counters, as `held_in` and `reclaimable` do."""


async def transfer_rights(
    engine: Engine, peers: Collection[str], *, wall_ms: int, will_return: bool = False, votes: bool = True
) -> int:
    """Transfers this node's bounded-counter rights to running peers. Returns the number of counters.

    Returns 0 if the transfer is not confirmed. Rights that were not transferred can be reclaimed after a restart.

    Args:
        engine: must be drained.
        will_return: the node can start again on this disk, and then reclaims the rights that it has kept.
        votes: the node is a voter, so it may keep its rights although a peer would accept them.
    """
    own = engine.replica.replica_id.hex()
    rights = (await scan(engine.replica, held_in, list(all_counters(engine.replica)), [own])).get(own)
    if not rights:
        return 0
    try:
        async with asyncio.timeout(TRANSFER_TIMEOUT_S):
            listed = engine.replica.voter_list().voters
            # The voters are asked, because gossip lags. Of two that stop at once, at least one finds the other silent.
            voters = await replica_ids_of(engine, [peer for peer in peers if peer in listed])
            must_keep = will_return and votes and _is_majority_off(engine, voters)
            if not must_keep and (heirs := await _transfer_all(engine, peers, voters, list(rights), wall_ms)):
                logs.event(_LOG, logging.INFO, "rights.handed_on", counters=len(rights), peer=",".join(heirs))
                return len(rights)
    except CommitLost, TimeoutError:
        pass  # a disk failure is logged elsewhere
    if will_return:  # no fault: when a whole cluster stops, its last nodes find no heir
        logs.event(_LOG, logging.INFO, "rights.kept", counters=len(rights))
    else:
        logs.event(_LOG, logging.WARNING, "rights.stranded", counters=len(rights))
    return 0


def _is_majority_off(engine: Engine, running: Collection[str]) -> bool:
    """Returns whether the voters that are off or stopping, including this drained node, could form a majority."""
    listed = engine.replica.voter_list()
    return len(listed.voters) - len(running) >= listed.majority


async def replica_ids_of(engine: Engine, peers: Sequence[str]) -> dict[str, str]:
    """Returns the replica ids, in hex, of the peers that respond. A peer that is stopping does not respond."""
    key = voters_key(MESH_SYSTEM)
    requests = [engine.requests.explain_at(peer, key, timeout_ns=_ASK_TIMEOUT_NS) for peer in peers]
    responses = zip(peers, await asyncio.gather(*requests), strict=True)
    return {peer: response.own_replica_id.hex() for peer, response in responses if response is not None}


async def _transfer_all(
    engine: Engine, peers: Iterable[str], voters: Mapping[str, str], counters: Sequence[EntryKey], wall_ms: int
) -> list[str]:
    """Spreads each counter's rights over the `voters`. Without any, the first peer that responds gets them.

    Returns the receivers if all of them confirm.
    """
    names = {bytes.fromhex(run): voter for voter, run in voters.items()}
    if not names:
        first = await first_answer(engine, peers, counters[0])
        if first is None:
            return []
        first_peer, first_id = first
        names[first_id] = first_peer
    heirs: set[str] = set()
    for number, counter in enumerate(counters, 1):
        rights = rights_in(engine.replica, counter)
        shares = {run: max(0, rights.get(run, 0)) for run in names}
        amounts = _even_out(shares, own_rights(engine.replica, counter))
        _transfer(engine, counter, amounts, wall_ms)
        heirs.update(names[run] for run in amounts)
        if number % AT_ONCE == 0:
            await asyncio.sleep(0)
    await engine.committed()
    # The rights were sent before this request, so a response proves that they arrived. A stopping peer stays silent.
    confirmed = await replica_ids_of(engine, sorted(heirs))
    return list(confirmed) if len(confirmed) == len(heirs) else []


def _even_out(shares: Mapping[bytes, int], amount: int) -> dict[bytes, int]:
    """Divides an amount among the holders of these shares, so that the smallest share becomes as large as possible."""
    remaining = amount + sum(shares.values())
    amounts: dict[bytes, int] = {}
    for run in sorted(shares, key=lambda run: (-shares[run], run)):
        amounts[run] = max(0, remaining // (len(shares) - len(amounts)) - shares[run])
        remaining -= shares[run] + amounts[run]
    return amounts


async def first_answer(engine: Engine, peers: Iterable[str], key: EntryKey) -> tuple[str, bytes] | None:
    """Returns the first peer that responds and its replica id, or None.

    A peer that is also stopping does not respond.
    """

    async def ask(peer: str) -> tuple[str, bytes] | None:
        known = await engine.requests.explain_at(peer, key, timeout_ns=_ASK_TIMEOUT_NS)
        return None if known is None else (peer, known.own_replica_id)

    questions = [asyncio.create_task(ask(peer)) for peer in peers]
    try:
        for answer in asyncio.as_completed(questions):
            if heir := await answer:
                return heir
    finally:
        for question in questions:
            question.cancel()
        await asyncio.gather(*questions, return_exceptions=True)
    return None


async def scan(
    replica: Replica, find: RightsIn, counters: Sequence[EntryKey], runs: Sequence[str]
) -> dict[str, dict[EntryKey, int]]:
    """Returns the rights of these runs in these counters, and yields to the event loop in between."""
    found: dict[str, dict[EntryKey, int]] = {}
    for begin in range(0, len(counters), AT_ONCE):
        if begin:
            await asyncio.sleep(0)
        for run, amounts in find(replica, counters[begin : begin + AT_ONCE], runs).items():
            found.setdefault(run, {}).update(amounts)
    return found


def held(replica: Replica, replica_ids: set[str]) -> dict[str, dict[EntryKey, int]]:
    """Returns the rights that each of these replica ids holds, by counter. Ids without rights are omitted."""
    return held_in(replica, all_counters(replica), replica_ids)


def reclaimable(
    replica: Replica, counters: Iterable[EntryKey], earlier: Sequence[str]
) -> dict[str, dict[EntryKey, int]]:
    """Returns the rights of the earlier runs (oldest first) that a starting node reclaims, by counter.

    A run without rights is included if a giver with many receivers could credit it instead of adding the current run.
    Otherwise that giver would reach its limit of receivers while an absent member delays folding. Only the newest
    such run is included, because older ones would keep several chains of claims alive, whose rows are never folded.
    """
    found: dict[str, dict[EntryKey, int]] = {}
    runs = set(earlier)
    for key in counters:
        for run, amounts in held_in(replica, [key], runs).items():
            found.setdefault(run, {}).update(amounts)
        view = replica.read(key)
        accounts = set() if view is None else BOUNDED_COUNTER.reusable_accounts(view.store, replica.replica_id)
        if reusable := runs.intersection(account.hex() for account in accounts):
            newest = max(reusable, key=earlier.index)
            found.setdefault(newest, {}).setdefault(key, 0)
    return found


def pay_rivals(replica: Replica, key: EntryKey) -> list[Operation]:
    """Returns the transfers that pay the debts of runs whose claims have lost to this node.

    An image that starts alone reclaims rights which the original has partly spent. If its claim wins, the counter
    withholds that amount at once. The payment only corrects the listed rights, by which peers choose whom to ask.
    """
    view = replica.read(key)
    debts = {} if view is None else BOUNDED_COUNTER.debts_to_pay(view.store, replica.replica_id)
    return [Operation("transfer", (rival.hex(), amount)) for rival, amount in debts.items()]


def all_counters(replica: Replica) -> Iterator[EntryKey]:
    """Yields the bounded counters of all systems."""
    return (key for system in replica.systems() for key in replica.keys(system, type_name=BOUNDED_COUNTER.name))


def held_in(
    replica: Replica, counters: Iterable[EntryKey], replica_ids: Iterable[str]
) -> dict[str, dict[EntryKey, int]]:
    """Returns the rights that each of these replica ids holds in these counters. Ids without rights are omitted."""
    found: dict[str, dict[EntryKey, int]] = {}
    runs = [bytes.fromhex(replica_id) for replica_id in replica_ids]
    for key in counters:
        rights = rights_in(replica, key)
        for run in runs:
            if rights.get(run, 0) > 0:
                found.setdefault(run.hex(), {})[key] = rights[run]
    return found


def _transfer(engine: Engine, key: EntryKey, amounts: Mapping[bytes, int], wall_ms: int) -> None:
    operations = [Operation("transfer", (heir.hex(), amount)) for heir, amount in amounts.items()]
    try:
        engine.replica.update(key, operations, ticket=None, wall_ms=wall_ms)
    except (CrdtError, ReplicationError) as error:
        logs.event(_LOG, logging.WARNING, "rights.not_handed_on", key=key_text(key.key), reason=str(error))

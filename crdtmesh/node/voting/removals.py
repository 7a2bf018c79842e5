"""Removes voters one at a time. A majority of the current voter list confirms each removal.

The list is replicated like any other state, so without coordination two nodes could be removed concurrently:

    n0 to n3 vote. n0 learns that n2 was removed, while n1 and n3 learn that n0 was. n1 and n3 are a majority of the
    three voters that they know, and n0 and n2 could be one of theirs. Each pair confirms writes that the other misses.

A removal is therefore first recorded in one mesh-wide register, under a ballot that a majority has promised. A node
that finds an unfinished removal there completes it before its own. The record includes the voter's registration, so it
does not apply to a node that has returned with another disk.

Under `voters_max`, a demotion is such a removal from the list, and a promotion is recorded in the same register. Only
the promoted node can complete it, because a registration must come from its own disk. Other nodes wait for that, but
not forever: a late addition is as safe as that of any new node.

`voter_removal_model.py` and `voter_choice_model.py` in `tests/property` show what fails without each rule.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from hashlib import blake2b
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost, LevelUnreached
from crdtmesh.node.voting.voters import Voters
from crdtmesh.observability import logs
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.agreement.registers import STAMPS_TAG, current
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM, REMOVAL_KEY, voters_key
from crdtmesh.replication.quorum.voter_registrations import CONFIGURATION_ID_BYTES, VoterList
from crdtmesh.replication.update import Update

_LOG: Final = logging.getLogger(__name__)

# Timeout of each quorum request. A reachable majority responds within a few round trips, and anti-entropy makes up for
# lost messages within a second.
REQUEST_TIMEOUT_NS: Final = 3_000_000_000

# A removal is retried if it competes with another removal or the list grows. The backoff is a random fraction of the
# failed attempt's duration, and doubles with each attempt, so one competitor succeeds even on slow machines.
_ATTEMPTS: Final = 20
_DOUBLINGS_MAX: Final = 4
_PAUSE_S_MIN: Final = 0.01

# Retry interval for a node that wants to become a non-voter but could not reach a majority.
_WITHDRAWAL_PAUSE_S: Final = 5.0

_REMOVAL_URL: Final = "crdtmesh/removal"
_PROMOTION_URL: Final = "crdtmesh/promotion"
_FIRST_WRITE: Final = bytes(8)

# How long a change waits for another node's recorded promotion, and how often it checks the list meanwhile.
_PROMOTION_WAIT_S: Final = 3.0
_POLL_S: Final = 0.05


class Removals:
    """Removes nodes from the voter lists."""

    def __init__(self, engine: Engine, voters: Voters, *, wall_ms: Callable[[], int]) -> None:
        self.engine = engine
        self.voters = voters
        self._wall_ms = wall_ms
        self._withdrawal: asyncio.Task[None] | None = None
        self._awaited_promotion = b""
        voters.withdraw = self.withdraw

    async def remove(self, node: str) -> list[str]:
        """Removes a node from all voter lists, unless it is the last voter. Returns the systems that listed it.

        Raises:
            LevelUnreached: no majority confirmed the removal. The node is still listed.
            CommitLost: this node's disk failed.
        """
        clock, systems = asyncio.get_running_loop().time, self.voters.systems_of(node)
        for attempt in range(_ATTEMPTS):
            began_s, voters = clock(), self.engine.replica.voter_list()
            if not self.voters.systems_of(node):
                return systems  # another node may have completed the recorded removal
            if voters.voters == (node,):
                return []
            if node not in voters.registrations:
                return self.voters.remove(node)
            ballot, target = await self._record(node, voters)
            if target:
                self._complete(target, "voters.removed")
            if target == node:
                return systems
            if not target:
                longest_s = (clock() - began_s + _PAUSE_S_MIN) * 2 ** min(attempt, _DOUBLINGS_MAX)
                await asyncio.sleep(_part(ballot) * longest_s)
        raise LevelUnreached(0, voters.majority, is_preempted=True)

    async def demote(self, node: str, voters: VoterList, is_due: Callable[[], bool]) -> None:
        """Makes one attempt to take a node off exactly this list. The node stays a member. Raises as `remove`.

        `is_due` is called after this node has caught up with a majority, and may call the change off.
        """
        self.voters.enrol(node)
        _, target = await self._record(node, voters, is_due)
        if target:
            self._complete(target, "voters.demoted" if target == node else "voters.removed")

    async def promote(self, voters: VoterList, is_due: Callable[[], bool]) -> None:
        """Makes one attempt to add this node to exactly this list; see `demote`."""
        _, target = await self._record(self.voters.node, voters, is_due)
        if target in voters.registrations:
            self._complete(target, "voters.removed")
        elif target and is_due():
            self.voters.promote()
            self.engine.wake()
            logs.event(_LOG, logging.INFO, "voters.promoted", node=target)

    def _complete(self, target: str, event: str) -> None:
        self.voters.remove(target)
        self.engine.wake()
        logs.event(_LOG, logging.INFO, event, node=target)

    async def remove_lost(self, node: str) -> list[str]:
        """Removes a node that an operator has declared gone; see `remove`.

        If there are only two voters, the survivor is not a majority, so the operator's word replaces the lost vote.
        If the node is the only voter, nobody can confirm its removal, which raises `LevelUnreached`.
        """
        voters = self.engine.replica.voter_list().voters
        if voters == (node,):
            raise LevelUnreached(0, 1)
        if len(voters) == 2 and {node, self.voters.node} == {*voters}:
            return self.voters.remove(node)
        return await self.remove(node)

    def register_if_alone(self) -> None:
        """Registers this node's new or restored disk if an operator's removal has left it as the only voter.

        Such a voter otherwise registers after it has caught up with a peer, and no peer is left.
        """
        replica = self.engine.replica
        is_alone = self.voters.everyone() == {self.voters.node} and not replica.lease.linked_peers()
        if is_alone and replica.bootstrap.is_uncounted:
            self.voters.succeed(())
            self.engine.wake()

    def withdraw(self) -> None:
        """Starts to remove this node in the background, so that it becomes a non-voter. Retries until that succeeds."""
        if self._withdrawal is None or self._withdrawal.done():
            self._withdrawal = asyncio.get_running_loop().create_task(self._withdraw())

    def close(self) -> None:
        """Cancels a withdrawal that is in progress."""
        if self._withdrawal is not None:
            self._withdrawal.cancel()

    async def _withdraw(self) -> None:
        node = self.voters.node
        while len(self.voters.of(MESH_SYSTEM)) > 1 and self.voters.systems_of(node):
            with contextlib.suppress(LevelUnreached, CommitLost):
                await self.remove(node)
            if self.voters.systems_of(node):
                # Pause even if `remove` did not raise, because on a failed disk it returns without changing the lists.
                await asyncio.sleep(_WITHDRAWAL_PAUSE_S)

    async def propagate(self) -> None:
        """Waits until a majority has this node's version of the voter list. Returns without an error on a timeout."""
        try:
            await self.engine.requests.read_at(voters_key(MESH_SYSTEM), MAJORITY, timeout_ns=REQUEST_TIMEOUT_NS)
        except LevelUnreached:
            return

    async def _record(
        self, node: str, voters: VoterList, is_due: Callable[[], bool] = lambda: True
    ) -> tuple[Ballot | None, str]:
        """Records at a majority of `voters` the removal of a listed node, or the promotion of an unlisted one.

        Returns the ballot and the node to remove or promote, or "" to retry.

        If the register holds an unfinished removal, that removal is recorded and returned instead of `node`.
        """
        engine = self.engine
        ballot = None
        try:
            ballot = await engine.requests.prepare(REMOVAL_KEY, timeout_ns=REQUEST_TIMEOUT_NS)
            if await self._wait_for_promotion(voters):
                return ballot, ""
            target = self._unfinished(voters) or node
            await engine.requests.take_over(timeout_ns=REQUEST_TIMEOUT_NS)
            if not (self._is_list(voters) and is_due()):
                return ballot, ""
            tags: dict[str, PlainValue] = {STAMPS_TAG: ballot.encode() + _FIRST_WRITE}
            url = _REMOVAL_URL if target in voters.registrations else _PROMOTION_URL
            value: PlainValue = [url, voters.registrations.get(target, _id_of(voters)) + target.encode(), tags]
            removal = Update(REMOVAL_KEY, [Operation("set", (value,))], is_linearizable=True)
            written = engine.replica.apply(removal, wall_ms=self._wall_ms())
            assert written.event is not None
            await engine.requests.acknowledged(REMOVAL_KEY, written.event, ballot, timeout_ns=REQUEST_TIMEOUT_NS)
        except LevelUnreached as error:
            if self._is_list(voters) and not error.is_preempted:
                raise
            return ballot, ""
        return ballot, target if self._is_list(voters) else ""

    def _is_list(self, voters: VoterList) -> bool:
        """Returns whether the voter list is unchanged. Responses under two different lists do not form a majority."""
        return self.engine.replica.voter_list().configuration_id == voters.configuration_id

    def _unfinished(self, voters: VoterList) -> str:
        """Returns the node whose removal is recorded but was not completed, or "" if there is none."""
        data = self._recorded(_REMOVAL_URL)
        node = data[CONFIGURATION_ID_BYTES:].decode()
        return node if voters.registrations.get(node) == data[:CONFIGURATION_ID_BYTES] else ""

    async def _wait_for_promotion(self, voters: VoterList) -> bool:
        """Gives another node's unfinished promotion one chance to complete. Returns True if there was one."""
        data, list_id = self._recorded(_PROMOTION_URL), _id_of(voters)
        if not data.startswith(list_id) or data in (self._awaited_promotion, list_id + self.voters.node.encode()):
            return False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_PROMOTION_WAIT_S):
                while self._is_list(voters):  # noqa: ASYNC110 - too rare for an event
                    await asyncio.sleep(_POLL_S)
        self._awaited_promotion = data
        return True

    def _recorded(self, url: str) -> bytes:
        """Returns the data of the register's record if it is of this kind, and otherwise no bytes."""
        entry = self.engine.replica.read(REMOVAL_KEY)
        match None if entry is None else current(entry.store):
            case [str(kind), bytes(data), *_] if kind == url:
                return data
        return b""


def _id_of(voters: VoterList) -> bytes:
    return voters.configuration_id.to_bytes(CONFIGURATION_ID_BYTES, "big")


def _part(ballot: Ballot | None) -> float:
    """Returns a fraction from 0 to 1 for the backoff. It is a hash of the ballot, so it differs between nodes."""
    data = b"" if ballot is None else ballot.encode()
    return int.from_bytes(blake2b(data, digest_size=2).digest(), "big") / 0xFFFF

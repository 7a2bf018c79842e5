"""Removals from the voter lists: one after the other, each confirmed by a majority of the list that gets shorter.

The list itself is joined like all state, so two nodes could take off two others at the same moment:

    n0 to n3 vote. n0 hears that n2 is taken off, n1 and n3 that n0 is. n1 and n3 are a majority of the three that they
    know, n0 and n2 could be one of theirs: each pair confirms writes that the other never hears of.

So a removal is written down first, in one register for the whole mesh, under a ballot that a majority has promised. A
node that finds one there which was not carried out does that before its own. The register names the seat too: a node
that came back with another disk is not meant.

Nodes of commit a01a7e5 take each other off without asking, and confirm every removal. So no node is taken off while one
of them votes, but that one itself, and one of two that leaves. `tests/property/voter_removal_model.py` shows the
failure without each rule.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection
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
from crdtmesh.replication.quorum.voter_registrations import LABEL_BYTES, VoterList
from crdtmesh.replication.update import Update

_LOG: Final = logging.getLogger(__name__)

# A majority that is there answers within some round trips; lost messages come by the next repair, within a second.
QUESTION_TIMEOUT_NS: Final = 3_000_000_000

# Others take nodes off as well, or the list grows: it is tried again after a random part of the time that the try took,
# then of twice that time, and so on. So one of several gets through, on slow machines too.
_TRIES: Final = 20
_DOUBLINGS_MAX: Final = 4
_PAUSE_S_MIN: Final = 0.01

# A node that is to abstain tries again after so long, when no majority was there.
_WITHDRAWAL_PAUSE_S: Final = 5.0

_REMOVAL_URL: Final = "crdtmesh/removal"
_FIRST_WRITE: Final = bytes(8)


class Removals:
    """Takes nodes off the voter lists.

    Args:
        older: voters that are not known to compare ballots.

    Attributes:
        engine, voters: these.
    """

    def __init__(
        self, engine: Engine, voters: Voters, *, older: Callable[[], Collection[str]], wall_ms: Callable[[], int]
    ) -> None:
        self.engine = engine
        self.voters = voters
        self._older = older
        self._wall_ms = wall_ms
        self._withdrawal: asyncio.Task[None] | None = None
        voters.withdraw = self.withdraw

    async def take_off(self, node: str) -> list[str]:
        """Takes a node off all lists, unless they would be empty; the systems whose lists it was on.

        Raises:
            LevelUnreached: no majority of the voters has answered; the node is on the lists.
            CommitLost: this node's disk failed.
        """
        clock, systems = asyncio.get_running_loop().time, self.voters.systems_of(node)
        for tries in range(_TRIES):
            began_s, voters = clock(), self.engine.replica.voter_list()
            if not self.voters.systems_of(node):
                return systems  # perhaps by another node, which found it written down
            if voters.voters == (node,):
                return []
            if node not in voters.seats:
                return self.voters.remove(node)
            if self.awaited_for(node):
                if len(voters.voters) == 2 and node == self.voters.node:
                    return self.voters.remove(node)  # the other one has all that both have confirmed
                raise LevelUnreached(0, voters.majority)
            ballot, target = await self._write_down(node, voters)
            if target:
                self.voters.remove(target)
                self.engine.wake()
                logs.event(_LOG, logging.INFO, "voters.removed", node=target)
            if target == node:
                return systems
            if not target:
                longest_s = (clock() - began_s + _PAUSE_S_MIN) * 2 ** min(tries, _DOUBLINGS_MAX)
                await asyncio.sleep(_part(ballot) * longest_s)
        raise LevelUnreached(0, voters.majority, is_overtaken=True)

    def awaited_for(self, node: str) -> list[str]:
        """Voters that have to be upgraded, or removed, before a node can be taken off; sorted."""
        return sorted({*self._older()} & self.engine.replica.voter_list().seats.keys() - {node})

    async def take_off_lost(self, node: str) -> list[str]:
        """Takes off a node that is gone, on behalf of an operator; see `take_off`.

        Of two voters one is no majority. There the operator confirms in place of the node that is gone.
        """
        voters = self.engine.replica.voter_list().voters
        if len(voters) == 2 and {node, self.voters.node} == {*voters}:
            return self.voters.remove(node)
        return await self.take_off(node)

    def withdraw(self) -> None:
        """Takes this node off the lists as soon as a majority agrees: it is to abstain, and others vote."""
        if self._withdrawal is None or self._withdrawal.done():
            self._withdrawal = asyncio.get_running_loop().create_task(self._withdraw())

    def close(self) -> None:
        """Gives a withdrawal up."""
        if self._withdrawal is not None:
            self._withdrawal.cancel()

    async def _withdraw(self) -> None:
        node = self.voters.node
        while len(self.voters.of(MESH_SYSTEM)) > 1 and self.voters.systems_of(node):
            with contextlib.suppress(LevelUnreached, CommitLost):
                await self.take_off(node)
                continue
            await asyncio.sleep(_WITHDRAWAL_PAUSE_S)

    async def told(self) -> None:
        """Waits until a majority knows the list as it is here, if there is one."""
        try:
            await self.engine.questions.read_at(voters_key(MESH_SYSTEM), MAJORITY, timeout_ns=QUESTION_TIMEOUT_NS)
        except LevelUnreached:
            return

    async def _write_down(self, node: str, voters: VoterList) -> tuple[Ballot | None, str]:
        """Has a majority of this list write down a removal; its ballot, and the node to take off, or an empty name."""
        engine = self.engine
        ballot = None
        try:
            ballot = await engine.questions.prepare(REMOVAL_KEY, timeout_ns=QUESTION_TIMEOUT_NS)
            target = self._unfinished(voters) or node
            await engine.questions.take_over(timeout_ns=QUESTION_TIMEOUT_NS)
            if not self._is_list(voters):
                return ballot, ""
            tags: dict[str, PlainValue] = {STAMPS_TAG: ballot.encode() + _FIRST_WRITE}
            value: PlainValue = [_REMOVAL_URL, voters.seats[target] + target.encode(), tags]
            removal = Update(REMOVAL_KEY, [Operation("set", (value,))], is_agreed=True)
            written = engine.replica.apply(removal, wall_ms=self._wall_ms())
            assert written.event is not None
            await engine.questions.acknowledged(REMOVAL_KEY, written.event, ballot, timeout_ns=QUESTION_TIMEOUT_NS)
        except LevelUnreached as error:
            if self._is_list(voters) and not error.is_overtaken:
                raise
            return ballot, ""
        return ballot, target if self._is_list(voters) else ""

    def _is_list(self, voters: VoterList) -> bool:
        """Whether the list is still this one: answers under two lists make no majority."""
        return self.engine.replica.voter_list().label == voters.label

    def _unfinished(self, voters: VoterList) -> str:
        """The node whose removal is written down and was not carried out; empty for none."""
        entry = self.engine.replica.read(REMOVAL_KEY)
        match None if entry is None else current(entry.store):
            case [str(url), bytes(data), *_] if url == _REMOVAL_URL:
                node = data[LABEL_BYTES:].decode()
                return node if voters.seats.get(node) == data[:LABEL_BYTES] else ""
        return ""


def _part(ballot: Ballot | None) -> float:
    """A number from 0 to 1, hardly ever the same on two nodes."""
    data = b"" if ballot is None else ballot.encode()
    return int.from_bytes(blake2b(data, digest_size=2).digest(), "big") / 0xFFFF

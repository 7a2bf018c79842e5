"""Planted bugs that show only in replies, which the black-box checkers must catch."""

import itertools
import random
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs import text, text_updates
from crdtmesh.node.voting.removals import Removals
from crdtmesh.replication.agreement import promises
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.quorum.expiry_polls import Poll, Polls
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.ballots import register_updates
from crdtmesh.sdk import state
from crdtmesh.sdk.entries.sessions import Session
from crdtmesh.sdk.entries.swaps import Swapped
from crdtmesh.sdk.handles.locks import KEY_PREFIX, Lock
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.blackbox.plan import with_blackbox
from simulations.planted.actors import acknowledge_a_majority_with_one_disk, begin_without_asking_a_majority
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import BlackBoxPlan, FaultPlan, RunPlan


def take_nodes_off_without_a_majority(patch: Patch) -> None:
    """Violates: removing a voter needs a majority, because otherwise both sides of a partition could form a quorum."""

    async def remove(self: Removals, node: str) -> list[str]:
        return self.voters.remove(node)

    patch.setattr(Removals, "remove", remove)


def keep_one_token_for_all_disks(patch: Patch) -> None:
    """Violates: a session keeps a token for each disk that answered it, because a token covers only one disk."""

    def saw(self: Session, system: str, token: str, **_: Any) -> None:
        shard = token.partition("-")[0]
        others = [each for each in self.tokens(system) if each.partition("-")[0] != shard]
        self._tokens[system] = [*others, token]

    patch.setattr(Session, "saw", saw)


def forget_what_is_unknown(patch: Patch) -> None:
    """Violates: a session keeps the token of an error with an unknown outcome, and its reads wait for that token."""

    async def in_session(
        unary: Unary,
        method: str,
        request: Any,
        timeout: float | None,  # noqa: ASYNC109 - as called
        *,
        session: Session | None,
        system: str,
    ) -> Any:
        response = await unary(method, request, timeout)
        if session is not None:
            session.saw(system, response.token)
        return response

    patch.setattr(state, "in_session", in_session)


def remove_at_the_end_of_the_old_life(patch: Patch) -> None:
    """Violates: an expired entry is removed only after all voters confirm it, because any voter may extend it."""
    patch.setattr(Polls, "allow", lambda *_, **__: True)


def let_a_new_voter_answer_for_another(patch: Patch) -> None:
    """Violates: an expiry poll is repeated if the voter list grew.

    Otherwise a new voter's response could count in place of a missing voter's.
    """

    def on_result(self: Polls, poll: Poll, error: str | None) -> None:
        original(self, poll._replace(voters=self._quorum.voters.of(poll.system)), error)

    original = Polls.on_result
    patch.setattr(Polls, "on_result", on_result)


def confirm_what_was_overtaken(patch: Patch) -> None:
    """Violates: a voter that has promised a later activation confirms no write of an earlier activation."""
    patch.setattr(Promises, "promise", lambda self, key, ballot, **_: ballot)
    patch.setattr(Promises, "of", lambda self, key: NO_BALLOT)


def let_two_take_one_seat(patch: Patch) -> None:
    """Violates: once a higher ballot is promised for a register, no voter confirms a write under a lower ballot."""
    confirm_what_was_overtaken(patch)


def forget_what_was_done_under_an_id(patch: Patch) -> None:
    """Violates: a linearizable register keeps the ids of its operations, so that retries are deduplicated."""
    patch.setattr(Lineage, "has_done", lambda self, operation_id, **_: False)


def count_versions_from_what_is_left(patch: Patch) -> None:
    """Violates: a version includes its ballot's counter, because nothing else remains of a released lock."""
    patch.setattr(register_updates, "version_of", lambda ballot, number: number + 1)


def promise_an_equal_counter(patch: Patch) -> None:
    """Violates: a voter promises only a higher counter, or two competing nodes could issue the same token."""
    patch.setattr(Ballot, "preempts", lambda self, other: self > other)
    patch.setattr(promises, "_STEPS", 1)  # so that ballots are close to each other


def forget_promises_of_old_locks(patch: Patch) -> None:
    """Violates: a promise outlives its entry, because otherwise a node with a slow clock could issue a lower token."""
    patch.setattr(Promises, "of", lambda self, key: NO_BALLOT)
    patch.setattr(Promises, "promise", lambda self, key, ballot, **_: ballot)


def write_on_without_a_number(patch: Patch) -> None:
    """Violates: a node that exhausts a ballot's version numbers takes a new ballot, to keep versions unique.

    The patch leaves each ballot only two version numbers.
    """
    patch.setattr(register_updates, "version_of", lambda ballot, number: ballot.counter * 2 + number)
    patch.setattr(promises, "_STEPS", 1)  # so that ballots are close to each other


def renew_at_the_same_address(patch: Patch) -> None:
    """Violates: an unanswered renewal goes to the next address, because a machine that is off sends no error."""

    async def renew(self: Lock) -> None:
        self._others = lambda: itertools.repeat(self._state)
        await original(self)

    original = Lock._renew
    patch.setattr(Lock, "_renew", renew)


def wait_for_a_renewal_as_long_as_the_lock_lives(patch: Patch) -> None:
    """Violates: a renewal times out after a third of the lock's TTL, leaving a third for the next address."""

    async def write(self: Lock, expected: str | None, value: str | None, *, operation_id: str = "") -> Swapped[str]:
        key, ttl = KEY_PREFIX + self._name, None if value is None else self._ttl
        return await self._state.compare_and_set(
            self._system, key, expected, value, ttl=ttl, timeout=self._ttl, operation_id=operation_id
        )

    patch.setattr(Lock, "_write", write)


def refuse_blocks_that_come_twice(patch: Patch) -> None:
    """Violates: text updates with duplicated blocks are accepted, because pycrdt 0.12 and 0.13 stored such updates."""

    def parse(data: bytes, bytes_max: int = text_updates.UPDATE_BYTES_MAX) -> text_updates.Update:
        update = text_updates.parse(data, bytes_max)
        if data[0] > len(update.runs):
            raise CodecError("expected each client of a text's update once")
        return update

    patch.setattr(text, "parse", parse)


# --- focus functions


def sessions_behind_cuts(plan: RunPlan) -> RunPlan:
    """Biases a run to sessions that move between nodes while partitions begin and heal."""
    return with_blackbox(plan, BlackBoxPlan(promises=("session_sees_itself",)), random.Random(plan.seed))


def touches_behind_cuts(plan: RunPlan) -> RunPlan:
    """Biases a run to sets with a TTL of seconds, which are extended on all sides of partitions."""
    return with_blackbox(plan, BlackBoxPlan(promises=("touched_lives",)), random.Random(plan.seed))


def actors_behind_cuts(plan: RunPlan) -> RunPlan:
    """Biases a run to opaque actors whose nodes are partitioned during calls, until other nodes take over."""
    blackbox = BlackBoxPlan(
        promises=("acknowledged_once", "one_order"), think_ns_mean=100 * MILLISECOND_NS, targets=1, later=0.0
    )
    plan = replace(plan, faulty_ns=2 * plan.faulty_ns)
    return with_blackbox(plan, blackbox, random.Random(plan.seed))


def seats_behind_cuts(plan: RunPlan) -> RunPlan:
    """Biases a run to linearizable registers that are written on all sides of partitions."""
    blackbox = BlackBoxPlan(promises=("seats_in_order",), think_ns_mean=100 * MILLISECOND_NS, targets=1)
    return with_blackbox(plan, blackbox, random.Random(plan.seed))


def locks_now_and_then(plan: RunPlan) -> RunPlan:
    """Biases a run to locks that are free for seconds between two holders."""
    blackbox = BlackBoxPlan(promises=("tokens_rise",), clients=1, think_ns_mean=10 * SECOND_NS, targets=1)
    plan = with_blackbox(plan, blackbox, random.Random(plan.seed))
    return replace(plan, faults=FaultPlan(), faulty_ns=90 * SECOND_NS)


def locks_while_clocks_are_wrong(plan: RunPlan) -> RunPlan:
    """Biases a run to locks that change holder while clocks jump by up to an hour."""
    blackbox = BlackBoxPlan(promises=("tokens_rise",), clients=2, think_ns_mean=SECOND_NS, targets=1)
    plan = with_blackbox(plan, blackbox, random.Random(plan.seed))
    return replace(plan, faults=FaultPlan(clock_jumps=6), faulty_ns=60 * SECOND_NS)


PLANTED: Sequence[Planted] = (
    Planted(acknowledge_a_majority_with_one_disk, actors_behind_cuts, first=2),
    Planted(begin_without_asking_a_majority, actors_behind_cuts, first=2),
    Planted(confirm_what_was_overtaken, actors_behind_cuts, first=3),
    Planted(count_versions_from_what_is_left, locks_now_and_then),
    Planted(forget_what_is_unknown, sessions_behind_cuts, first=2),
    Planted(forget_promises_of_old_locks, locks_while_clocks_are_wrong, first=2),
    Planted(forget_what_was_done_under_an_id, seats_behind_cuts),
    Planted(keep_one_token_for_all_disks, sessions_behind_cuts),
    Planted(let_a_new_voter_answer_for_another, scenario="joined_while_voters_were_polled"),
    Planted(let_two_take_one_seat, seats_behind_cuts),
    Planted(promise_an_equal_counter, scenario="ballots_with_one_counter"),
    Planted(refuse_blocks_that_come_twice, scenario="written_by_an_old_library"),
    Planted(remove_at_the_end_of_the_old_life, touches_behind_cuts),
    Planted(renew_at_the_same_address, scenario="held_at_a_machine_that_vanishes"),
    Planted(take_nodes_off_without_a_majority, scenario="removed_by_the_smaller_side"),
    Planted(wait_for_a_renewal_as_long_as_the_lock_lives, scenario="held_at_a_machine_that_vanishes"),
    Planted(write_on_without_a_number, locks_while_clocks_are_wrong),
)
"""The bugs of this module."""

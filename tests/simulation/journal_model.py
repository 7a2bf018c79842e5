"""An exhaustive model of the id journal (`runtime.state.id_moves`), for one single-writer state on three voters.

A voter has any subset of the events, because pushes are lost and reordered. A merged push is a subset too. Only the
latest owner acts: nothing that a preempted owner writes is confirmed, so it might as well have written it earlier.
A missing block can only hide an id, and a surplus one only show a lost id. So the owner is checked with the fewest
blocks that it can have, and a confirmed value with all that exist.
"""

from collections import deque
from typing import NamedTuple

CLIENT, JOB = IDS = "client", "job"
NONE = frozenset()


class Scope(NamedTuple):
    writes: int
    takeovers: int
    has_pipeline: bool = False
    has_upgrade: bool = False


STEPS, PIPELINE, UPGRADE = Scope(4, 2), Scope(3, 2, has_pipeline=True), Scope(4, 1, has_upgrade=True)
BUGS = {
    "copy_unconfirmed": STEPS,  # a copy does not wait for a majority
    "drop_with_copy": STEPS,  # the write that copies an id also drops it
    "later_write_confirms": STEPS,  # a later write's confirmation counts for the copy, or a merged push loses the block
    "read_brings_value": STEPS,  # a quorum read brings only the latest event
    "no_generation": STEPS,  # a state that was deleted finds its earlier pages
    "held_page_expires": STEPS,  # a job's block goes after ten minutes
    "latest_result": STEPS,  # a retry gets the result with the greatest stamp, whether or not its write took effect
    "same_id_in_flight": PIPELINE,  # a turn starts although a turn in flight has its id
    "flight_survives": PIPELINE,  # a turn in flight is applied after another owner's write
    "copy_before_latch": UPGRADE,  # ids move while an older node may take over
}


class Write(NamedTuple):
    """One event. Its position is its stamp, and a record is (id, position of its write)."""

    effects: frozenset = NONE  # the records that the state really has; no node can read this
    window: frozenset = NONE
    generation: int = 0
    block: frozenset = NONE
    result: str = ""  # the id whose result this event stores


class Voter(NamedTuple):
    events: frozenset = frozenset([0])
    flight: tuple = ()
    last: int = -1  # the write on which the turns in flight build


class State(NamedTuple):
    writes: tuple = (Write(),)
    voters: tuple = (Voter(last=0), Voter(), Voter())  # the owner is the first
    first: int = 1  # the owner's first write
    base: int = 0  # the write that it has adopted
    confirmed: frozenset = NONE
    stored: frozenset = NONE
    chosen: int = 0
    takeovers: int = 0
    is_old: bool = False  # the owner runs the previous release
    is_latched: bool = False


def ids_of(records):
    return {name for name, _ in records}


def known(state, value, events, reads_pages=True):
    blocks = [state.writes[n].block for n in events if reads_pages and state.writes[n].generation == value.generation]
    return ids_of(value.window.union(*blocks))


def violation(state, bug):
    owner, chosen = state.voters[0], state.writes[state.chosen]
    value = state.writes[owner.last]
    if len(ids_of(value.effects)) < len(value.effects):
        return "an id is applied twice"
    if not ids_of(value.effects) <= known(state, value, owner.events, not state.is_old):
        return "the owner would apply a retry again"
    # Any block may reach any node, also one that resolves a write in doubt and has made no quorum read.
    if not known(state, chosen, range(len(state.writes))) <= ids_of(chosen.effects):
        return "a lost write is answered as applied"
    for name, position in chosen.effects:
        stamps = [n for n in range(state.chosen + 1) if state.writes[n].result == name]
        if max(n for n in stamps if bug == "latest_result" or (name, n) in chosen.effects) != position:  # `includes`
            return "a retry gets the result of a lost write"
    return None


def written(state, write, owner):
    position = len(state.writes)
    owner = owner._replace(events=owner.events | {position}, last=position)
    return state._replace(writes=(*state.writes, write), voters=(owner, *state.voters[1:]))


def writes(state, bug, names):
    owner, position = state.voters[0], len(state.writes)
    value = state.writes[owner.last]
    yield "delete", written(state, Write(), owner._replace(flight=()))
    for name in ["", *names]:  # "" is a call without an id, or a rewrite
        added = {(name, position)} if name else NONE
        write = Write(value.effects | added, (value.window - state.stored) | added, value.generation, NONE, name)
        after = owner._replace(flight=owner.flight[bool(name) :])
        yield f"write {name}".strip(), written(state, write, after)
        block = write.window if bug == "copy_unconfirmed" else write.window & state.confirmed
        if block and not state.is_old and (state.is_latched or bug == "copy_before_latch"):
            generation = 0 if bug == "no_generation" else value.generation or position
            window = write.window - block if bug == "drop_with_copy" else write.window
            copying = write._replace(block=block, generation=generation, window=window)
            yield f"write {name}".strip() + " and copy", written(state, copying, after)


def confirmations(state, bug):
    owner, *peers = state.voters
    for position in range(state.first, len(state.writes)):
        copies = state.writes[state.first if bug == "later_write_confirms" else position : position + 1]
        for peer, other in (peers, peers[::-1]):
            yield (
                f"confirm {position}",
                state._replace(
                    voters=(owner, *sorted([peer._replace(events=peer.events | {position}), other], key=order)),
                    confirmed=state.confirmed | state.writes[position].window,
                    stored=state.stored.union(*[each.block for each in copies]),
                    chosen=max(state.chosen, position),
                ),
            )


def takeovers(state, bug):
    """A node reads from one peer, and may have got any later push. The last owner may have crashed before a commit."""
    count, owner = len(state.writes), state.voters[0]
    durable = max([state.chosen, state.first - 1, *[n for n in range(state.first, count) if state.writes[n].block]])
    crashed = Voter(
        frozenset(n for n in owner.events if n <= durable)
        | {state.chosen if state.chosen >= state.first else state.base}
    )
    for voters in [[each, *state.voters[1:]] for each in (crashed, owner) if each is crashed or each.flight]:
        for new, peer in [(a, b) for a in range(3) for b in range(3) if a != b]:
            node, read = voters[new], voters[peer].events
            read = node.events | ({max(read)} if bug == "read_brings_value" else read)
            others = sorted([each for n, each in enumerate(voters) if n != new], key=order)
            for pushed in range(max(read), count):
                events = read | {pushed}
                flight = node.flight if node.last == max(events) or bug == "flight_survives" else ()
                for is_old in (False,) if state.is_latched else (False, True):
                    owners = Voter(events, () if is_old else flight, max(events)), *others
                    after = State(
                        state.writes,
                        owners,
                        count,
                        max(events),
                        NONE,
                        NONE,
                        state.chosen,
                        state.takeovers + 1,
                        is_old,
                        state.is_latched,
                    )
                    yield f"{'an older' if is_old else 'a'} node takes over with {sorted(events)}", after


def order(voter):
    return sorted(voter.events), voter.flight, voter.last


def expired(state, bug):
    """Ten minutes pass. A client's id ends, and a job's does not."""

    def live(records):
        return frozenset(each for each in records if each[0] == JOB)

    writes = [
        Write(
            live(effects),
            live(window),
            generation,
            NONE if bug == "held_page_expires" else live(block),
            result * (result == JOB),
        )
        for effects, window, generation, block, result in state.writes
    ]
    return state._replace(writes=tuple(writes), confirmed=live(state.confirmed), stored=live(state.stored))


def steps(state, bug, scope):
    owner = state.voters[0]
    if len(state.writes) <= scope.writes:
        found = known(state, state.writes[owner.last], owner.events, not state.is_old)
        new = [name for name in IDS if name not in found and (name not in owner.flight or bug == "same_id_in_flight")]
        for name in new if scope.has_pipeline and len(owner.flight) < (1 if state.is_old else 2) else ():
            yield (
                f"start {name}",
                state._replace(voters=(owner._replace(flight=(*owner.flight, name)), *state.voters[1:])),
            )
        yield from writes(state, bug, owner.flight[:1] if scope.has_pipeline else new)
    yield from confirmations(state, bug)
    if state.takeovers < scope.takeovers:
        yield from takeovers(state, bug)
    if not (state.is_old or state.is_latched):
        yield "latch", state._replace(is_latched=True)
    yield "ten minutes", expired(state, bug)


def reduced(state, scope):
    """Forgets what no later step can read."""
    is_over = len(state.writes) > scope.writes
    voters = [each._replace(flight=()) if is_over else each for each in state.voters]
    owner, *peers = [
        each._replace(events=frozenset(n for n in each.events if state.writes[n].block or n == max(each.events)))
        for each in voters
    ]
    peers = sorted([each if each.flight else Voter(each.events) for each in peers], key=order)
    if state.takeovers == scope.takeovers:
        peers, state = [Voter(), Voter()], state._replace(base=0)
    window = NONE if is_over else state.writes[owner.last].window
    return state._replace(voters=(owner, *peers), confirmed=state.confirmed & window, stored=state.stored & window)


def search(bug, scope):
    """Returns the number of states, and the shortest story that breaks an invariant, if any."""
    first = State(is_latched=not scope.has_upgrade)
    before, queue = {first: None}, deque([first])
    while queue:
        state = queue.popleft()
        for label, whole in steps(state, bug, scope):
            if (after := reduced(whole, scope)) in before:
                continue
            before[after] = state, label
            if problem := violation(after, bug):
                story, earlier = [], after
                while before[earlier]:
                    earlier, step = before[earlier]
                    story.insert(0, step)
                return len(before), f"{problem}: {', '.join(story)}"
            queue.append(after)
    return len(before), None

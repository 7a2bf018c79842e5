"""A model of one job in a mesh of exactly two voters, checked in every order of steps.

Node 0 owns the job. Node 1 may cancel it, and runs it as the survivor during the one partition. A crash of the owner
is a partition in which the owner takes no steps. `durable_work_model` covers three voters.
"""

from typing import NamedTuple

import pytest

RULES = {
    "promise": "the owner's disk decides only if the owner has promised no higher ballot",
    "catch_up": "a returning owner catches up before it starts the job",
    "wait": "a returning owner waits for an attempt of the survivor",
    "keep": "an attempt of the survivor does not cancel that of the owner",
    "rank": "an outcome under a ballot replaces that of the survivor",
}
OWNER, PEER = 0, 1
BALLOT, FAILOVER, ATTEMPT = "ballot", "failover", ("attempt", "")


def put(pair, node, item):
    return (item, pair[1]) if node == OWNER else (pair[0], item)


def outcome(facts, has):
    order = (BALLOT, FAILOVER) if has["rank"] else (FAILOVER, BALLOT)
    return next((text for kind in order for each, text in sorted(facts) if each == kind), "")


class State(NamedTuple):
    """`facts` are the versions that each node has: (BALLOT or FAILOVER, outcome), or the survivor's ATTEMPT."""

    link: str = "up"  # then "down", then "healed"
    leases: tuple = ("current", "current")  # or "waiting", or "survivor"
    facts: tuple = (frozenset(), frozenset())
    running: tuple = (False, False)
    started: tuple = (False, False)
    cancel: str = ""  # then "promised", then "over"
    wrong: str = ""

    def steps(self, has):
        if self.link == "up":
            yield "partition", self._replace(link="down", leases=("waiting", "waiting"))
        if self.link == "down":
            yield "heal", self._replace(link="healed", leases=("waiting", "waiting"))
        for node in (OWNER, PEER):
            yield from self.node_steps(node, has)
        if self.leases[PEER] == "current" and not self.cancel:
            yield "n0 promises n1 a ballot", self.learn(PEER, self.facts[OWNER], has)._replace(cancel="promised")
        if self.cancel == "promised" and self.link != "down":
            after = self.finish(PEER, BALLOT, "cancelled", has)
            yield "n0 confirms the cancellation", after.learn(OWNER, after.facts[PEER], has)._replace(cancel="over")

    def node_steps(self, node, has):
        lease, facts = self.leases[node], self.facts[node]
        if self.link == "down" and lease == "waiting":
            yield f"n{node}'s grace period ends", self._replace(leases=put(self.leases, node, "survivor"))
        if self.link != "down":
            after = self.learn(node, self.facts[1 - node], has)
            yield f"n{node} catches up", after._replace(leases=put(self.leases, node, "current"))
        if lease == "survivor":
            yield f"n{node} cancels it alone", self.finish(node, self.authority(node, has), "cancelled", has)
        if not self.started[node] and not outcome(facts, has) and self.may_start(node, has):
            is_repeat = self.link == "healed" and self.started[1 - node]
            after = self._replace(running=put(self.running, node, True), started=put(self.started, node, True))
            after = after.learn(node, {ATTEMPT} if node == PEER else (), has)
            yield f"n{node} starts it", after._replace(wrong="it is repeated after healing" if is_repeat else "")
        authority = self.authority(node, has)
        # An owner that has promised a ballot needs a round with its peer, or else the grace period.
        if self.running[node] and (authority == BALLOT or node == PEER or lease == "survivor"):
            yield f"n{node} finishes it", self.finish(node, authority, f"done by n{node}", has)

    def may_start(self, node, has):
        lease = self.leases[node]
        if node == PEER or lease == "survivor":
            return lease == "survivor"
        is_ready = lease == "current" or (self.link == "healed" and not has["catch_up"])
        return is_ready and not (ATTEMPT in self.facts[OWNER] and has["wait"])

    def authority(self, node, has):
        return BALLOT if node == OWNER and not (self.cancel and has["promise"]) else FAILOVER

    def finish(self, node, kind, text, has):
        return self if outcome(self.facts[node], has) else self.learn(node, {(kind, text)}, has)

    def learn(self, node, news, has):
        facts = self.facts[node].union(news)
        result, decided = outcome(facts, has), {text for kind, text in facts if kind == BALLOT}
        is_displaced = node == OWNER and ATTEMPT in facts and not has["keep"]
        wrong = self.wrong
        if len(decided) > 1:
            wrong = "two outcomes were decided under ballots"
        elif decided and result not in decided:
            wrong = "the survivor's outcome has replaced the owner's"
        elif self.running[node] and is_displaced and not result:
            wrong = "the owner's attempt was cancelled, and the job is still open"
        running = put(self.running, node, self.running[node] and not result and not is_displaced)
        return self._replace(facts=put(self.facts, node, facts), running=running, wrong=wrong)


def search(without):
    """Returns all reachable states, and the shortest history that ends in a wrong one."""
    has, histories, queue = {rule: rule != without for rule in RULES}, {State(): []}, [State()]
    for state in queue:
        for text, after in state.steps(has):
            if after.wrong:
                return queue, [*histories[state], text, after.wrong]
            if after not in histories:
                histories[after] = [*histories[state], text]
                queue.append(after)
    return queue, []


def test_no_order_of_steps_breaks_the_guarantees_and_the_survivor_can_finish_alone():
    states, history = search(without="")
    assert [] == history
    assert any(state.link == "down" and (FAILOVER, "done by n1") in state.facts[PEER] for state in states)


@pytest.mark.parametrize("rule", RULES)
def test_some_order_of_steps_breaks_a_guarantee_without_a_rule(rule):
    assert search(without=rule)[1]

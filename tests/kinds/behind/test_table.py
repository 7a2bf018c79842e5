"""Each operation at a node that is behind in each way, against its *twin*: the same story at a current node.

A cell holds if its reply and final state equal the twin's, or if the request is refused and nothing is applied.
"""

import functools

import pytest

from tests.applications.machines import simulate
from tests.kinds.behind import duties, entries, instances, operators, work
from tests.kinds.behind.actors import COPIES, system
from tests.kinds.behind.cell import CELLS
from tests.kinds.behind.story import WAYS, Failure, Story, is_refusal

__all__ = ["duties", "entries", "operators"]

# operations/voters.md, "Catching up", and concepts/guarantees.md, "Not guaranteed".
LIMITS = {
    instances.SpawnOfATakenName: "a name that is new here never waits, so the instance becomes a namesake",
    instances.CallByAReusedBareName: "a call of a known CRDT actor never waits",
    instances.ExistingCallOfADeletedInstance: "a call of a known CRDT actor never waits",
    instances.RepeatedCallOfACrdtActor: "for CRDT state, a retry must use the same node",
    ("only voter", operators.CheckOfARelease): "the catch-up outlasts the patience of a node with a majority",
    ("only voter", operators.SearchForNewlyStrandedStock): "likewise",
    ("healed", duties.TimerOfALocalActor): "the timer ran offline, where a node decides from its copy",
    ("two voters", work.JobForAPausedQueue): "a job that needs no other voter starts at once",
}

# A node that refuses everything would satisfy each cell.
_REFUSED_SHARE_MAX = 0.2


@functools.cache
def results_of(way):
    return simulate(lambda cluster: Story(cluster, way).run(CELLS), system, nodes=way.voters, spare=way.spare)


@pytest.mark.parametrize(
    "way", [pytest.param(way, marks=pytest.mark.slow if way == "restart" else pytest.mark.long) for way in WAYS]
)
def test_result_at_a_node_that_is_behind_equals_that_at_a_current_node(way):
    twins, results = results_of(WAYS[way].twin), results_of(WAYS[way])
    wrong, refused = [], set()
    for (name, copy), result in results.items():
        done, untouched = twins[name, copy], twins[name, COPIES]
        assert not isinstance(done.state, Failure), name
        if result == done or CELLS[name] in LIMITS or (way, CELLS[name]) in LIMITS:
            continue
        if is_refusal(result, done=done, untouched=untouched):
            refused.add(name)
        else:
            wrong.append(f"{name}: {result} instead of {done}")

    assert not wrong, "\n".join(wrong)
    assert len(refused) <= _REFUSED_SHARE_MAX * len(CELLS), refused

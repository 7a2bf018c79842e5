"""Fixed seeds of `twins`, and a test that its generator lacks no operation."""

import inspect

import pytest

from crdtmesh.sdk.handles.streams import Stream
from crdtmesh.sdk.handles.table import IF_EXISTS, Table
from crdtmesh.sdk.state import StateClient
from tests.kinds.behind.drawing import LEVELS, draw
from tests.kinds.behind.twins import SEEDS_PER_CLUSTER, TWIN_WAYS, check, way_of

_FIRST_SEEDS = range(1, SEEDS_PER_CLUSTER * len(TWIN_WAYS), SEEDS_PER_CLUSTER)
_QUICK_WAYS = ("slow line", "joining", "fast clock")

_HANDLES = {"state": StateClient, "table": Table, "stream": Stream}

_NOT_DRAWN = {
    ("state", "compare_and_set"): "it asks a majority, and has a row in `entries`",
    ("table", "live"): "it is a live copy, which has a row in `entries`",
    ("state", "swap"): "likewise",
    ("state", "watch"): "it shows what arrives, and stores nothing",
}

# These options select no other path at a node that is behind, or the case supplies them.
_OTHER_OPTIONS = {"parent", "timeout", "session", "size", "token", "page_size"}


@pytest.fixture(scope="module")
def cases():
    return [draw(seed) for seed in range(1, _FIRST_SEEDS.stop + 1)]


@pytest.mark.parametrize(
    "first",
    [
        pytest.param(
            first, id=way_of(first), marks=pytest.mark.slow if way_of(first) in _QUICK_WAYS else pytest.mark.long
        )
        for first in _FIRST_SEEDS
    ],
)
def test_drawn_operation_at_a_node_that_is_behind_equals_that_at_a_current_node(first):
    verdicts, wrong = check(first)

    assert not wrong, "\n".join(wrong)
    # A node that refuses everything, or a limit that covers everything, would satisfy each case.
    assert verdicts["equal"] >= 0.7 * SEEDS_PER_CLUSTER, verdicts


def test_each_method_of_entries_tables_and_streams_is_drawn_with_each_option(cases):
    methods = {
        (handle, name): inspect.signature(getattr(kind, name)).parameters.values()
        for handle, kind in _HANDLES.items()
        for name in dir(kind)
        if not name.startswith("_") and callable(getattr(kind, name))
    }
    wanted = {
        (*method, each.name)
        for method, parameters in methods.items()
        for each in parameters
        if method not in _NOT_DRAWN and each.kind is each.KEYWORD_ONLY and each.name not in _OTHER_OPTIONS
    }
    acts = [case.act for case in cases]

    assert methods.keys() - _NOT_DRAWN.keys() == {(act.handle, act.method) for act in acts}
    assert set() == wanted - {(act.handle, act.method, option) for act in acts for option in act.options}
    assert {None, *IF_EXISTS} == {act.options.get("if_exists") for act in acts}


def test_each_write_is_drawn_at_each_level_and_in_the_missed_history(cases):
    writes = {(step.handle, step.method) for case in cases for step in case.missed}
    acts = {(act.handle, act.method, act.level or act.options.get("write")) for act in (case.act for case in cases)}

    assert {
        "update",
        "update_together",
        "delete",
        "insert",
        "insert_many",
        "update_many",
        "delete_many",
        "save",
        "append",
        "append_many",
        "trim",
    } == {method for _, method in writes}
    assert not {(*write, level) for write in writes for level in LEVELS} - acts
    assert {"update", "update_together", "append", "append_many"} == {
        case.act.method for case in cases if case.is_retry
    }

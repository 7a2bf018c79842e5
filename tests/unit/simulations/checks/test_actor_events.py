import pytest

from crdtmesh.runtime.address import ActorAddress
from simulations.actors.checks import each_event_once
from simulations.actors.history import ActorCall, ActorHistory, Conflict, FinalActor, SettledEvent
from simulations.clients.history import History

LEDGER = ActorAddress("shop", "ledger-0")
BOTH_LOST = [("n1", 30), ("n2", 31)]


def reused_sequence_number(needed):
    calls = [
        ActorCall(number=number, node="n1", actor=LEDGER, delay_ms=0, timeout_ms=1000, invoked_ns=invoked_ns)
        for number, invoked_ns in enumerate((10, 40))
    ]
    conflict = Conflict(LEDGER.name, 47, SettledEvent(0, needed, 20), SettledEvent(1, needed, 50))
    return ActorHistory(calls=calls, conflicts=[conflict])


def test_sequence_number_may_be_reused_after_a_majority_of_the_disks_was_lost():
    assert each_event_once(reused_sequence_number(2), History(wipes=BOTH_LOST), {}) == []


@pytest.mark.parametrize(
    ("needed", "wipes"),
    [
        pytest.param(2, [], id="no loss"),
        pytest.param(2, [("n1", 30), ("n1", 31)], id="one disk twice"),
        pytest.param(3, BOTH_LOST, id="minority"),
        pytest.param(2, [("n1", 9), ("n2", 31)], id="loss before the call"),
        pytest.param(2, [("n1", 30), ("n2", 51)], id="loss after the conflict"),
    ],
)
def test_reused_sequence_number_is_reported_if_a_disk_with_the_event_survived(needed, wipes):
    assert each_event_once(reused_sequence_number(needed), History(wipes=wipes), {}) == [
        "sequence number 47 of ledger-0 holds two calls: 0 and 1"
    ]


def test_history_must_match_the_state_even_if_all_disks_were_lost():
    finals = {"n1": {LEDGER.name: FinalActor((1,), frozenset(), (0,))}}
    assert each_event_once(reused_sequence_number(2), History(wipes=BOTH_LOST), finals) == [
        "the state of ledger-0 on n1 has the calls (1,), but its history has (0,)"
    ]

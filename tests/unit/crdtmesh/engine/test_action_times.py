"""Action durations are recorded only while somebody is reading them."""

from crdtmesh.engine.action_times import MEASURE_FOR_S, OPEN_MAX, ActionTimes, ActionTotals
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import TurnColumns

MILK = ActorAddress("shops", "milk", "")


class Bench:
    """Runs turns with given durations."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.times = ActionTimes(lambda: self.now_s)

    def run(self, *turns: int, actor: ActorAddress = MILK, took_s: float = 0.0, has_failed: bool = False) -> None:
        columns = TurnColumns()
        columns.turns, columns.actors, columns.actions = [*turns], [actor] * len(turns), ["sell"] * len(turns)
        self.times.record_starts(columns)
        self.now_s += took_s
        ended = [(turn, "", b"") for turn in turns]
        assert ([] if has_failed else ended) == list(
            self.times.record_results([] if has_failed else ended, ended if has_failed else [])
        )


def test_calls_failures_and_seconds_of_an_action_add_up() -> None:
    bench = Bench()
    assert {} == bench.times.totals()
    bench.run(1, 2, took_s=0.5)
    bench.run(3, took_s=1.0, has_failed=True)

    assert {("shops", "milk", "sell"): ActionTotals(3, 1, 2.0)} == bench.times.totals()


def test_instances_count_as_their_template() -> None:
    bench = Bench()
    bench.times.totals()
    for name in ("ann", "bob"):
        bench.run(1, actor=ActorAddress("shops", name, "customer"))

    assert {("shops", "customer", "sell"): ActionTotals(2, 0, 0.0)} == bench.times.totals()


def test_nothing_is_measured_while_no_client_reads_the_totals() -> None:
    bench = Bench()
    bench.run(1)
    bench.times.totals()
    bench.run(2)
    bench.now_s += MEASURE_FOR_S + 1
    bench.run(3)

    assert 1 == bench.times.totals()["shops", "milk", "sell"].calls


def test_tracking_of_unanswered_turns_is_bounded() -> None:
    bench = Bench()
    bench.times.totals()
    columns = TurnColumns()
    columns.turns = [*range(OPEN_MAX + 10)]
    columns.actors, columns.actions = [MILK] * len(columns.turns), ["sell"] * len(columns.turns)
    bench.times.record_starts(columns)

    assert OPEN_MAX == len(bench.times._open)

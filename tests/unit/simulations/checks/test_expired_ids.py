"""Only a node that started under a wrong clock may apply a retry whose operation id seems to have expired."""

from types import SimpleNamespace

import pytest

from simulations.actors.checks import nothing_invented
from simulations.actors.history import TurnRun
from simulations.clients.history import History

HOUR_MS = 3_600_000


@pytest.mark.parametrize(("error_at_restart_ms", "violations"), [(HOUR_MS, 0), (0, 1)])
def test_repeated_call_is_excused_by_the_clock_at_the_latest_start(error_at_restart_ms, violations):
    history = History()
    history.started("n1", 0, clock_error_ms=HOUR_MS)
    history.started("n1", 20, clock_error_ms=error_at_restart_ms)
    runs = [
        TurnRun(call_number=7, name="ledger", node="n1", began_ns=began_ns, wall_ms=wall_ms, seen=frozenset())
        for began_ns, wall_ms in ((10, 0), (30, HOUR_MS))
    ]
    finals = {"n1": {"ledger": SimpleNamespace(state=[7, 7])}}

    assert violations == len(nothing_invented(SimpleNamespace(calls=[], runs=runs), history, finals))

"""How long a warning stays active if it is never cleared."""

from crdtmesh.node.warnings.active import WARNINGS_MAX, RecentWarnings
from crdtmesh.node.warnings.catalog import SHOWN_FOR_A_MINUTE


def test_warning_stays_until_it_is_cleared_or_no_longer_reported() -> None:
    warnings = RecentWarnings()
    warnings.note("till", "rename till", now_s=1.0)
    warnings.note("stock", "rename stock", now_s=1.0)

    assert ["rename stock", "rename till"] == warnings.shown(now_s=2.0)
    warnings.end("stock")
    warnings.end("nobody")
    assert ["rename till"] == warnings.shown(now_s=SHOWN_FOR_A_MINUTE)
    assert [] == warnings.shown(now_s=SHOWN_FOR_A_MINUTE + 1.0)


def test_warnings_are_bounded_and_old_warnings_are_evicted() -> None:
    warnings = RecentWarnings()
    for number in range(3 * WARNINGS_MAX):
        warnings.note(f"n{number}", "rename it", now_s=1.0)
    assert WARNINGS_MAX == len(warnings.shown(now_s=2.0))

    warnings.note("later", "rename later", now_s=SHOWN_FOR_A_MINUTE + 2.0)
    assert ["rename later"] == warnings.shown(now_s=SHOWN_FOR_A_MINUTE + 2.0)

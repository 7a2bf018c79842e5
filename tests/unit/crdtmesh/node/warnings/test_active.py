"""How long a warning stays active if it is never cleared."""

from crdtmesh.node.warnings.active import WARNINGS_MAX, RecentWarnings
from crdtmesh.node.warnings.table import SHOWN_FOR_A_MINUTE


def test_a_warning_is_shown_until_it_ends_or_nobody_reports_it_any_more() -> None:
    warnings = RecentWarnings()
    warnings.note("till", "rename till", now_s=1.0)
    warnings.note("stock", "rename stock", now_s=1.0)

    assert ["rename stock", "rename till"] == warnings.shown(now_s=2.0)
    warnings.end("stock")
    warnings.end("nobody")
    assert ["rename till"] == warnings.shown(now_s=SHOWN_FOR_A_MINUTE)
    assert [] == warnings.shown(now_s=SHOWN_FOR_A_MINUTE + 1.0)


def test_many_warnings_take_bounded_room_and_old_ones_make_it() -> None:
    warnings = RecentWarnings()
    for number in range(3 * WARNINGS_MAX):
        warnings.note(f"n{number}", "rename it", now_s=1.0)
    assert WARNINGS_MAX == len(warnings.shown(now_s=2.0))

    warnings.note("later", "rename later", now_s=SHOWN_FOR_A_MINUTE + 2.0)
    assert ["rename later"] == warnings.shown(now_s=SHOWN_FOR_A_MINUTE + 2.0)

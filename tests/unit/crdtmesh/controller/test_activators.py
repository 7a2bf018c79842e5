"""Which of a mesh's durable calls the controller drops when it reconciles activators."""

from crdtmesh.controller.activators import _MAKER, Schedule, _stale
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import KeptCall


def test_outdated_schedule_is_dropped_but_not_an_occurrence_that_has_yet_to_run():
    wanted = Schedule(mesh="shop", system="shop", actor="till", parent="", action="close", cron="0 6 * * *", zone="UTC")
    till = {"system": "shop", "name": "till"}
    listed = [
        KeptCall(id=name, kind="schedule", actor=till, action="close", times=times, by=_MAKER)
        for name, times in {"current": "0 6 * * * UTC", "outdated": "0 7 * * * UTC", "occurrence": ""}.items()
    ]
    assert ["outdated"] == list(_stale(listed, [wanted]))

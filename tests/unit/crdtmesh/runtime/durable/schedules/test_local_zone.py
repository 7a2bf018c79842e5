"""The zone `localtime` is refused for new schedules, unless each node runs its own."""

import pytest

from crdtmesh.common.cron_times import parse_cron
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from crdtmesh.runtime.errors import RegistrationRefused
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.durable.schedules.cron_schedules_helpers import (
    MINUTE_MS,
    REPORT,
    after,
    agreeing,
    reporting,
    scheduled,
    ticks,
)
from tests.unit.crdtmesh.runtime.mesh import definition

LOCAL = parse_cron("* * * * *", "localtime")
DECLARING = definition(REPORT, crons=(("echo", LOCAL),))


def test_new_declared_schedule_is_refused_unless_its_actor_is_per_node():
    node = agreeing()
    with pytest.raises(RegistrationRefused, match="name a zone"):
        node.connect(DECLARING)

    node.connect(definition(REPORT, crons=DECLARING.crons, kind=Kind.UNNAMED, is_per_node=True))


def test_clients_new_schedule_is_not_stored():
    node = agreeing()
    node.connect(reporting(""))
    local, utc = (CronSchedule(REPORT, "echo", times, by="local") for times in (LOCAL, parse_cron("* * * * *")))

    scheduled(node, local, utc)

    assert {utc.times} == node.runtime.crons.stored_times(REPORT)


def test_stored_schedule_keeps_running_after_a_restart():
    node = agreeing()
    node.connect(reporting(""))
    stored = CronSchedule(REPORT, "echo", LOCAL, last_ms=node.wall_ms)
    node.runtime.crons.change(stored.key, stored, done=lambda _: None)
    after(node, 1)

    restart(node)
    host = node.connect(DECLARING)
    after(node, MINUTE_MS)

    assert 1 == ticks(host)

"""The runtime's background tasks do one slice of their work in each loop iteration."""

from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.wiring import TimedTasks
from gossip.timers import Timers


def test_task_that_arms_its_own_timer_continues_in_the_next_iteration():
    timers, ran_at = Timers(), []

    def work(*, now_ns):
        ran_at.append(now_ns)
        if len(ran_at) < 3:
            timers.arm_by(TimedTask.SCHEDULE, now_ns)

    tasks = TimedTasks(timers, {TimedTask.SCHEDULE: (work, lambda: None)})
    timers.arm(TimedTask.SCHEDULE, 10)
    for now_ns in (10, 11, 12, 13):
        tasks.run_due(now_ns)
    assert [10, 11, 12] == ran_at

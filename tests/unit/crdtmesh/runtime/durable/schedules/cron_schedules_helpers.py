"""What `test_cron_schedules` shares with other tests."""

from typing import Any

from crdtmesh.common.cron_times import parse_cron
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from tests.unit.crdtmesh.runtime.mesh import CALLER, SYSTEM, TYPE_URL, Host, Node, definition

MINUTE_MS = 60_000
DAY_MS = 24 * 60 * MINUTE_MS
REPORT = ActorAddress(SYSTEM, "report")


def reporting(expression: str = "* * * * *", **changes: Any) -> Any:
    crons = (("echo", parse_cron(expression)),) if expression else ()
    return definition(REPORT, crons=crons, **changes)


def agreeing(name: str = "a") -> Node:
    """A node that is the only voter, at the beginning of a minute."""
    node = Node(name)
    node.enlist(name)
    node.advance(MINUTE_MS - node.wall_ms % MINUTE_MS)
    return node


def ticks(host: Host) -> int:
    """Answers the pending turns and returns their number."""
    turns = host.take()
    host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
    return len(turns)


def after(node: Node, ms: int) -> None:
    """Advances time and runs the work that is then due."""
    node.advance(ms)
    node.advance(1)
    node.advance(1)


def scheduled(node: Node, *schedules: CronSchedule) -> None:
    """Creates schedules through the operator command."""
    for schedule in schedules:
        node.calls += 1
        node.runtime.at(node.now_ns, node.wall_ms).calls.schedule(CALLER, node.calls, schedule)
    after(node, 1)

"""The orders that each system stores, their actor, and the form of a result."""

from pathlib import Path
from typing import Any, Final, NamedTuple

from crdtmesh.sdk import Context, System, action

SYSTEM: Final = "shop"
TEMPLATE: Final = "order"

system = System(SYSTEM)


class Reading(NamedTuple):
    """One measured figure."""

    name: str
    value: float
    unit: str


@system.actor(TEMPLATE, unnamed=True, state=dict)
class Order:
    """A single-writer instance."""

    @action
    def remind(self, ctx: Context[dict[str, int]]) -> int:
        """Counts a reminder, and returns the order's number. Fails if the state is missing."""
        ctx.state["reminders"] += 1
        return ctx.state["number"]


def name_of(number: int) -> str:
    """Returns an order's name. Names are not in the order of their numbers, so that sorting them takes real work."""
    return f"{number * 2_654_435_761 % 2**32:08x}"


def order_of(number: int) -> dict[str, Any]:
    """Returns an order of about 490 bytes of JSON."""
    lines = [
        {"article": name_of(number + line), "name": "Wholemeal flour, 1 kg pack", "count": line + 1, "cents": 249}
        for line in range(5)
    ]
    return {
        "number": number,
        "customer": f"{name_of(number // 7)}@customers.example.com",
        "reminders": 0,
        "lines": lines,
    }


def disk_mb(folder: Path) -> float:
    """Returns the size of a folder's files. etcd's log is left out, because it is allocated in advance."""
    return sum(each.stat().st_size for each in folder.rglob("*") if each.is_file() and each.parent.name != "wal") / 1e6

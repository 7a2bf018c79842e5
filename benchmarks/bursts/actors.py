"""The actors of the benchmark. The subscribers have short names, so that 100,000 fit into one topic."""

from typing import Any, Final

from crdtmesh.sdk import Context, System, action, listens, timer

SYSTEM: Final = "fleet"
TOPIC: Final = "prices"
SHELF: Final = "s"
DEVICE: Final = "device"
SESSION: Final = "session"
ORDER: Final = "order"

system = System(SYSTEM)


@system.actor(SHELF, unnamed=True, state=dict)
class Shelf:
    """Has a state once it has got a message."""

    @listens(TOPIC)
    def tag(self, ctx: Context[dict[str, Any]], cents: int) -> None:
        """Stores the price."""
        ctx.state["cents"] = cents


@system.actor(DEVICE, unnamed=True, state=dict)
class Device:
    """Has a state once its timer has run."""

    @timer(every=3_600)
    def check(self, ctx: Context[dict[str, Any]]) -> None:
        """Records the run."""
        ctx.state["is_checked"] = True


@system.actor(ORDER, unnamed=True, state=dict)
class Order:
    """The target of the unrelated calls."""

    @action
    def begin(self, ctx: Context[dict[str, Any]]) -> None:
        """Writes the first state."""
        ctx.state["is_open"] = True


@system.actor(SESSION, unnamed=True, state=dict, ttl="8h")
class Session(Order):
    """Expires overnight."""

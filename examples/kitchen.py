"""An egg timer and a clock: a delayed call, which outlives its node, and a timer of an actor.

    crdtmesh up --system kitchen --actors examples.kitchen:system
    crdtmesh invoke kitchen/eggs boil '{"seconds": 60}'
    crdtmesh invoke kitchen/eggs show
    crdtmesh invoke --delay 5 kitchen/eggs boil 60

The state of the eggs says how they are. The clock ticks every half second and counts its ticks.
"""

from typing import Literal

from crdtmesh.sdk import Context, System, action, timer

system = System("kitchen")

EggsState = dict[str, str]


@system.actor("eggs", state=EggsState, initial={"eggs": "raw"})
class Eggs:
    """An egg timer that uses a delayed call."""

    @action
    def boil(self, ctx: Context[EggsState], seconds: float = 300.0) -> Literal["boiling"]:
        """Starts boiling. The eggs are done after `seconds`, even if this node fails."""
        ctx.state["eggs"] = "boiling"
        ctx.effect("eggs", "take_out", delay=seconds)
        return "boiling"

    @action
    def take_out(self, ctx: Context[EggsState]) -> None:
        """Handles the delayed call."""
        ctx.state["eggs"] = "done"

    @action
    def show(self, ctx: Context[EggsState]) -> str:
        """Raw, boiling or done."""
        return ctx.state["eggs"]


@system.actor("clock", state=dict[str, int], write="local")
class Clock:
    """A timer that runs on one node, and continues on another node if that node dies."""

    @timer(every=0.5)
    def tick(self, ctx: Context[dict[str, int]]) -> None:
        """Called by the node."""
        ctx.state["ticks"] = ctx.state.get("ticks", 0) + 1

    @action
    def ticks(self, ctx: Context[dict[str, int]]) -> int:
        """Returns the number of ticks."""
        return ctx.state.get("ticks", 0)

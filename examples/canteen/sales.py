"""The canteen's takings. README.md says how to run it."""

from dataclasses import dataclass

from google.protobuf.empty_pb2 import Empty

from crdtmesh.sdk import Context, PNCounterMap, System, action

system = System("canteen")


@dataclass
class Sale:
    """One sold dish, as the Go till reports it."""

    dish: str
    cents: int


@system.actor("Sales", state=PNCounterMap)
class Sales:
    """The cents that each dish has earned. Counters add up the sales of both sides of a partition."""

    @action
    def record(self, ctx: Context[PNCounterMap], sale: Sale) -> None:
        """Adds a sale. The contract does not expose this action."""
        ctx.state.increment(sale.dish, sale.cents)

    @action
    async def Summarize(self, ctx: Context[PNCounterMap], _: Empty) -> dict[str, object]:  # noqa: N802 - as in the contract
        """Returns the takings, and the ticket counts from the Go actor's state."""
        tickets = await ctx.client.state.get("canteen", "Till")
        return {"cents_by_dish": dict(ctx.state), "tickets_by_till": tickets.value if tickets else {}}

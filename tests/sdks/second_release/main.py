"""The actors of test_second_release.py."""

from payments_pb2 import Payment

from crdtmesh.sdk import CallError, Context, PNCounter, StatusError, System, action

system = System("shop")


@system.actor("python", state=PNCounter)
class Books:
    @action
    def find(self, ctx: Context) -> None:
        raise StatusError("not_found", "p1")

    @action
    def book(self, ctx: Context, payment: Payment) -> None:
        ctx.state.increment(payment.amount_cents - getattr(payment, "discount_cents", 0))


@system.actor("python-desk")
class Desk:
    @action
    async def ask(self, ctx: Context, peer: str) -> str:
        try:
            return await ctx.actor("shop", peer).find()
        except CallError as error:
            return error.grpc_status

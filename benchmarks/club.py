"""Two releases of a club's billing, for rehearsals. Both read all data, but the second fails for two old members."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from crdtmesh.sdk import Client, Context, System, action, timer

DAY_S: Final = 86_400

_OLD_MEMBERS: Final = (7, 77)
_BATCH_SIZE: Final = 100


class Bank:
    """Charges once for each key, and refunds only in the currencies that it knows."""

    def __init__(self) -> None:
        self.charges: dict[str, int] = {}
        self.rates = {"EUR": 1}

    def charge(self, card: str, *, cents: int, key: str) -> str:
        """Returns a receipt."""
        self.charges[key] = cents
        return f"{cents} from {card}"


bank = Bank()


@dataclass
class Membership:
    """The state of a member."""

    plan: str = ""
    card: str = ""
    renewals: int = 0


def _release(prices: dict[str, int]) -> System:
    system = System("club")

    @system.actor("member", unnamed=True, state=Membership)
    class Member:
        @action
        def join(self, ctx: Context[Membership], plan: str, card: str, due_s: float) -> None:
            ctx.state = Membership(plan, card)
            if due_s:
                ctx.effect(Member.renew, delay=due_s)

        @action
        def renew(self, ctx: Context[Membership]) -> None:
            bank.charge(ctx.state.card, cents=prices[ctx.state.plan], key=ctx.operation_id)
            ctx.state.renewals += 1

    @system.actor("office")
    class Office:
        @action
        def refund(self, ctx: Context[None], card: str, currency: str) -> int:
            return prices["basic"] * bank.rates[currency]

    @system.actor("books", state=dict)
    class Books:
        @timer(cron="0 3 * * *")
        def close(self, ctx: Context[dict[str, int]]) -> None:
            ctx.state["days"] = ctx.state.get("days", 0) + 1

    return system


first: Final = _release({"basic": 900, "founder": 500})
second: Final = _release({"basic": 900})


async def enrol(client: Client, numbers: range, due_s: Callable[[int], float]) -> None:
    """Adds members. Each renews after `due_s(number)`, or never if that is 0."""

    async def join(number: int) -> None:
        plan = "founder" if number in _OLD_MEMBERS else "basic"
        member = client.actor("club", f"m{number}", parent="member")
        await member.join(plan=plan, card=f"secret-{number}", due_s=due_s(number))

    for start in range(0, len(numbers), _BATCH_SIZE):
        await asyncio.gather(*map(join, numbers[start : start + _BATCH_SIZE]))


async def add_dead_letter(client: Client) -> None:
    """Submits the job `refund`, which fails until the bank knows CHF."""
    await client.submit("club", "office", "refund", {"card": "secret-3", "currency": "CHF"}, job_id="refund")

"""Actors of a trial cluster: a shared note, a single seat, invoices, and the tills, orders and price of the load."""

import os
from typing import Final

from crdtmesh.examples.shops import Price, ShoppingList
from crdtmesh.sdk import Context, GCounter, LWWRegister, ORSet, Refused, Retry, System, Text, action
from crdtmesh.trial.cluster import NAMES, PRESENT
from crdtmesh.trial.edits import edits_between, merged

SYSTEM: Final = "trial"
ACTORS: Final = "crdtmesh.trial.application:system"
NOTE: Final = "note"
SEAT: Final = "seat"
BILLING: Final = "billing"
INVOICES: Final = "invoices"
TILL: Final = "till-"
"""Name prefix of the per-node tills."""
TILL_OF_ALL: Final = "till"
ORDERS: Final = "orders"
PRICE: Final = "price"

system = System(SYSTEM)
system.actor(ORDERS, state=ORSet)(ShoppingList)
system.actor(PRICE, state=LWWRegister)(Price)


@system.actor(NOTE, state=Text)
class Note:
    """A text that is written on all nodes at once."""

    @action
    def edit(self, ctx: Context[Text], before: str, after: str) -> str:
        """Applies a writer's edit from `before` to `after`, even if the note has changed since. Returns the note."""
        note = ctx.state
        for edit in edits_between(note.value, merged(before, after, note.value)):
            note.delete(edit.start, edit.removed)
            note.insert(edit.start, edit.inserted)
        return note.value


@system.actor(SEAT, state=dict)
class Seat:
    """One seat that every node offers. Its state is single-writer, so it is never booked twice."""

    @action
    def book(self, ctx: Context[dict[str, str]], node: str) -> None:
        """Books the seat for a visitor at a node, unless it is taken."""
        if not node.strip():
            raise Refused("no_name", "name the node at which the seat is booked")
        if "holder" in ctx.state:
            raise Refused("taken", f"the seat was booked at {ctx.state['holder']}")
        ctx.state["holder"] = node

    @action
    def free(self, ctx: Context[dict[str, str]], node: str) -> None:
        """Frees the seat, if it was booked at this node."""
        if ctx.state.get("holder") != node:
            raise Refused("not_yours", f"the seat is not booked at {node}")
        del ctx.state["holder"]


@system.actor(INVOICES, state=dict)
class Invoices:
    """Numbers invoices without gaps, which needs a majority."""

    @action
    def take_number(self, ctx: Context[dict[str, int]]) -> int:
        """Returns the next number."""
        ctx.state["issued"] = ctx.state.get("issued", 0) + 1
        return ctx.state["issued"]


@system.actor(BILLING)
class Billing:
    """Runs the trial's job. At a partitioned node the job gets no number, so it waits for its next attempt."""

    @action(retry=Retry(attempts=100_000, backoff="3s", max_backoff="3s", repeat_calls=False))
    async def issue(self, ctx: Context[None]) -> int:
        """Issues an invoice, and returns its number."""
        ctx.progress(0, "waiting for a majority")
        return await ctx.actor(Invoices, INVOICES).take_number()


@system.actor(TILL_OF_ALL, *(f"{TILL}{name}" for name in os.environ.get(PRESENT, "").split() or NAMES), state=GCounter)
class Till:
    """Counts the items sold at one node, or at all nodes."""

    @action
    def sell(self, ctx: Context[GCounter]) -> int:
        """Sells one item, and returns this till's total."""
        ctx.state.increment(1)
        return ctx.state.value

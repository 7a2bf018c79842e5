"""Actors of a trial cluster: a shared note, and the tills, orders and price that the load uses."""

from __future__ import annotations

import os
from typing import Final

from crdtmesh.examples.shops import Price, ShoppingList
from crdtmesh.sdk import Context, GCounter, LWWRegister, ORSet, System, Text, action
from crdtmesh.trial.cluster import NAMES, PRESENT
from crdtmesh.trial.edits import edit_between, rebased

SYSTEM: Final = "trial"
ACTORS: Final = "crdtmesh.trial.application:system"
NOTE: Final = "note"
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
        for edit in rebased(edit_between(before, after), edit_between(before, note.value)):
            note.delete(edit.start, edit.removed)
            note.insert(edit.start, edit.inserted)
        return note.value


@system.actor(TILL_OF_ALL, *(f"{TILL}{name}" for name in os.environ.get(PRESENT, "").split() or NAMES), state=GCounter)
class Till:
    """Counts the items sold at one node, or at all nodes."""

    @action
    def sell(self, ctx: Context[GCounter]) -> int:
        """Sells one item, and returns this till's total."""
        ctx.state.increment(1)
        return ctx.state.value

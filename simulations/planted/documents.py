"""A planted bug in the compaction of documents, which nodes begin by themselves."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, RunPlan


def compact_a_document_to_nothing(patch: Patch) -> None:
    """Violates: a node's own compaction keeps a document's content. The rewrites of clients stay correct."""
    original = Replica.apply

    def apply(self: Replica, update: Update, **options: Any) -> Any:
        if update.operations == [Operation("rewrite")]:  # a client's operations are a tuple (`Labelled`)
            update = Update(update.key, [Operation("clear")])
        return original(self, update, **options)

    patch.setattr(Replica, "apply", apply)


def documents_without_faults(plan: RunPlan) -> RunPlan:
    """Biases a run to edits of Yjs documents."""
    return replace(plan, workload=replace(plan.workload, mix=(("YDocument", 1.0),)), faults=FaultPlan())


PLANTED: Sequence[Planted] = (Planted(compact_a_document_to_nothing, documents_without_faults),)
"""The bugs of this module."""

"""Planted bugs in tables, streams, expiring work and per-node actors, for the tests that combine features."""

from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.streams.streams import Streams
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.delivery import dispatcher
from crdtmesh.runtime.placement.per_node import PerNodeActors
from crdtmesh.runtime.turns import dispatch
from simulations.planted.patching import Patch


def overwrite_kept_rows(patch: Patch) -> None:
    """Violates: a repeated import undoes no edit."""
    original = Replica.apply

    def apply(self: Replica, update: Update, **options: Any) -> Any:
        if update.key.type_name == "Row" and update.operations[0].name == "insert":
            fields, known, _ = update.operations[0].arguments
            update = update.with_parts([(update.key, [Operation("insert", (fields, known, "overwrite"))])])
        return original(self, update, **options)

    patch.setattr(Replica, "apply", apply)


def forget_ids_of_appends(patch: Patch) -> None:
    """Violates: a retried append adds no record."""
    original = Streams.append

    def append(self: Streams, head: Any, chunks: Any, **options: Any) -> Any:
        return original(self, head, [each._replace(digest=b"") for each in chunks], **{**options, "operation_id": ""})

    patch.setattr(Streams, "append", append)


def never_expire_work(patch: Patch) -> None:
    """Violates: no attempt starts after its expiry."""
    for module in (dispatcher, dispatch):
        patch.setattr(module, "expiry_failure", lambda *_, **__: None)


def run_instances_of_other_nodes(patch: Patch) -> None:
    """Violates: the work of a per-node actor runs only at its node."""
    patch.setattr(PerNodeActors, "is_instance", lambda self, address: False)

"""A planted bug in the rows of tables, for `tests/together`."""

from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update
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

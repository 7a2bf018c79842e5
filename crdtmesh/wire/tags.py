"""Tags of a declaration that the mesh itself reads: released SDKs have no fields for these settings."""

from typing import Final

from crdtmesh.common.levels import WRITE_LEVEL_METADATA

TYPE_TAG: Final = "crdtmesh.type"
"""The data type of the state, as `state_type` says it."""

PLACEMENT_TAG: Final = "crdtmesh.placement"
"""`owner` or `available`: whether another node may serve an opaque state whose own is out of reach."""

WRITE_TAG: Final = WRITE_LEVEL_METADATA
"""How far a write of the actor must have got before it is acknowledged, unless a call says otherwise."""

REVISIONS_TAG: Final = "crdtmesh.revisions"
"""How many earlier opaque states are kept, to start from one again."""

CRON_TAG: Final = "crdtmesh.cron"
"""Schedules, as JSON: `[["report", "0 6 * * *", "Europe/Berlin"]]` calls that action at six in Berlin."""

FOLLOWS_TAG: Final = "crdtmesh.follows"
"""Whose events an actor gets, as JSON: `[["sold", "cart", true]]` has that action told all events of carts, those that
are kept already included."""

HANDLERS_TAG: Final = "crdtmesh.handlers"
"""The event classes and the earlier names of the actions in FOLLOWS_TAG, as JSON: `[["sold", ["ItemPut"], ["count"]]]`.
The node uses them to recognise an action that was renamed."""

IN_ORDER_TAG: Final = "crdtmesh.in-order"
"""Actions that get kept messages one after the other, in the order in which they were published: `["bill"]`."""

LIMITS_TAG: Final = "crdtmesh.limits"
"""How many jobs of an action one host has at once, as JSON: `[["encode", 2]]`; the same for calls of a `TASK` actor."""

RETRY_TAG: Final = "crdtmesh.retry"
"""Retry policies by action, as JSON: `{"charge": [5, 1000, 300000]}` is attempts, first and longest pause in ms."""

LIMIT_MAX: Final = 4_096
"""As many turns as a host may have in all."""

REVISIONS_MAX: Final = 32
"""They share one entry of 4 MiB, which is repaired whole: of large states fewer are kept."""

HISTORY_TAG: Final = "crdtmesh.history"
"""For how long the events of an actor with an opaque state are kept, such as `90d`."""

ON_OPEN_METADATA: Final = "crdtmesh.on-open"
ON_CANCEL_METADATA: Final = "crdtmesh.on-cancel"
"""Metadata of a watch of an answer that name actions to be called before its first answer, and when its reader has
gone."""

EFFECTS_MAX: Final = 1_024
"""Effects of one turn. Each becomes a call of its own in a mailbox; a mailbox holds as many."""

"""The kinds of companion entry. Such an entry's key extends another key by a mark, so one event can change both."""

from typing import Final

from crdtmesh.replication.hidden.kind import Change, Deletion, HiddenKind, Listing, Transfer


def _companion(
    content: str,
    owner: str,
    type_name: str,
    mark: str,
    *,
    change: Change = Change.ALL,
    transfer: Transfer = Transfer.AT_ONCE,
    deletion: Deletion = Deletion.NOTHING,
) -> HiddenKind:
    return HiddenKind(content, owner, type_name, "", mark, change, transfer, deletion, Listing.OPERATORS)


# --- of any entry

EXPIRY: Final[HiddenKind] = _companion(
    "When the entry expires",
    "replication.state.expiry.expiry",
    "MVRegister",
    "\0expires\0",
    transfer=Transfer.IN_STEPS,
    deletion=Deletion.BY_OWNER,
)
JOURNAL_PAGE: Final[HiddenKind] = _companion(
    "Older operation ids of a busy key",
    "replication.state.journal.journal",
    "ORSet",
    "\0journal\0",
    transfer=Transfer.IN_STEPS,
)
ID_ACTIONS: Final[HiddenKind] = _companion(
    "The action of each client's id",
    "runtime.turns.deduplication.retry_records",
    "ORSet",
    "\0actions",
    transfer=Transfer.IN_STEPS,
)
ID_RESULTS: Final[HiddenKind] = _companion(
    "Results that the ids cannot hold",
    "runtime.turns.deduplication.retry_records",
    "ORSet",
    "\0results",
    transfer=Transfer.IN_STEPS,
)
OPERATION_IDS: Final[HiddenKind] = _companion(
    "Recent operation ids, with their results",
    "replication.state.entries.operation_ids",
    "ORSet",
    "\0operations",
    transfer=Transfer.IN_STEPS,
)
STREAM: Final[HiddenKind] = _companion(
    "A stream's head, or a block of its records", "replication.streams.layout", "LWWMap", "\0stream"
)

# --- durable work

DEAD_LETTER: Final[HiddenKind] = _companion(
    "A dead letter", "runtime.durable.delivery.dead_letters", "FWWRegister", "\0given up\0", change=Change.SCHEDULER
)
OUTBOX_CALL: Final[HiddenKind] = _companion(
    "A turn's durable call, or a job's call",
    "replication.state.entries.durable_calls",
    "FWWRegister",
    "\0calls\0",
    change=Change.SCHEDULER,
    transfer=Transfer.AS_CALL,
)
MESSAGE_BLOCK: Final[HiddenKind] = _companion(
    "Durable messages of one consumer group",
    "runtime.topics.message_blocks",
    "ORSet",
    "\0calls\0",
    change=Change.SCHEDULER,
    deletion=Deletion.BY_OWNER,
)
FINISHED_TASKS: Final[HiddenKind] = _companion(
    "Tasks that have succeeded",
    "runtime.durable.tasks.finished_tasks",
    "ORSet",
    "\0finished\0",
    change=Change.SCHEDULER,
)
SITE_WORK: Final[HiddenKind] = _companion(
    "The calls that another site has begun here",
    "runtime.turns.deduplication.site_work",
    "ORSet",
    "\0site-work\0",
    change=Change.SCHEDULER,
)
PIPED_RESULT: Final[HiddenKind] = _companion(
    "A large result that awaits its pipe", "runtime.turns.deduplication.piped_results", "LWWRegister", "\0piped\0"
)
CRON: Final[HiddenKind] = _companion(
    "A cron schedule, or the progress of many",
    "runtime.durable.schedules.cron_progress",
    "LWWRegister",
    "\0cron\0",
    deletion=Deletion.BY_OWNER,
)

# --- histories and projections

HISTORY_BLOCK: Final[HiddenKind] = _companion(
    "Archived events", "runtime.state.history.blocks", "FWWRegister", "\0events\0", deletion=Deletion.BY_OWNER
)
HISTORY_INDEX: Final[HiddenKind] = _companion(
    "An unfinished block, or base snapshots",
    "runtime.state.history.blocks",
    "LWWMap",
    "\0events\0",
    deletion=Deletion.BY_OWNER,
)
TRACKS: Final[HiddenKind] = _companion(
    "The identities of a projection's handlers",
    "runtime.durable.projections.tracks",
    "LWWMap",
    "\0follows\0tracks",
    deletion=Deletion.BY_OWNER,
)
GAPS: Final[HiddenKind] = _companion(
    "The events that a projection has missed",
    "runtime.durable.projections.gaps",
    "LWWMap",
    "\0follows\0gaps",
    deletion=Deletion.BY_OWNER,
)
TRACK_START: Final[HiddenKind] = _companion(
    "Since when a handler follows an actor", "runtime.durable.projections.tracks", "FWWRegister", "\0follows\0"
)
GENERATIONS: Final[HiddenKind] = _companion(
    "A projection's passes", "runtime.state.history.generations", "LWWMap", "\0generations"
)
OFFSET: Final[HiddenKind] = _companion(
    "A projection's offset in one source",
    "runtime.state.history.offsets",
    "MaxRegister",
    "\0places\0",
    deletion=Deletion.BY_MARK,
)
VIEW_ROW: Final[HiddenKind] = _companion(
    "A row of a projection's view",
    "runtime.state.history.view_rows",
    "LWWRegister",
    "\0rows\0",
    deletion=Deletion.BY_MARK,
)

KINDS: Final[tuple[HiddenKind, ...]] = (
    EXPIRY,
    JOURNAL_PAGE,
    ID_ACTIONS,
    ID_RESULTS,
    OPERATION_IDS,
    STREAM,
    DEAD_LETTER,
    OUTBOX_CALL,
    MESSAGE_BLOCK,
    FINISHED_TASKS,
    SITE_WORK,
    PIPED_RESULT,
    CRON,
    HISTORY_BLOCK,
    HISTORY_INDEX,
    TRACKS,
    GAPS,
    TRACK_START,
    GENERATIONS,
    OFFSET,
    VIEW_ROW,
)

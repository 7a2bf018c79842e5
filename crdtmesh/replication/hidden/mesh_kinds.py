"""The kinds of entry in the system `_mesh`."""

from typing import Final

from crdtmesh.common.entry_keys import (
    ALIASES_KEY,
    DEADLINE_PREFIX,
    IGNORED_FIELDS_PREFIX,
    NAMESAKE_PREFIX,
    SCHEDULE_PREFIX,
    SPAWNED_PREFIX,
    TIMED_PREFIX,
)
from crdtmesh.replication.hidden.kind import Change, Deletion, HiddenKind, Listing, Transfer

# --- membership and voters

ANNOUNCEMENT: Final[HiddenKind] = HiddenKind(
    "The actors that a node hosts", "runtime.announcements", "LWWRegister", is_bookkeeping=True
)
VOTERS: Final[HiddenKind] = HiddenKind(
    "A system's voter list", "replication.levels", "ORSet", "voters/", is_bookkeeping=True
)
NON_VOTERS: Final[HiddenKind] = HiddenKind(
    "The members that need not vote", "replication.levels", "ORSet", "abstaining\x1f", is_bookkeeping=True
)
CANDIDATES: Final[HiddenKind] = HiddenKind(
    "The limit on voters, and each node's rank", "replication.levels", "LWWMap", "abstaining\x1f", is_bookkeeping=True
)
NEXT_REMOVAL: Final[HiddenKind] = HiddenKind(
    "The voter that is removed next", "node.voting.removals", "LWWRegister", "removal\x1f"
)
REMOVED_FROM: Final[HiddenKind] = HiddenKind(
    "The list from which a voter was last removed", "replication.levels", "LWWRegister", "{voters/_mesh}\x1f"
)
BOOTSTRAP: Final[HiddenKind] = HiddenKind(
    "The first voter, and flags for a merge",
    "replication.quorum.bootstrap",
    "LWWRegister",
    "founded\x1f",
    is_bookkeeping=True,
)
MERGING: Final[HiddenKind] = HiddenKind(
    "Nodes that may lack another mesh's state",
    "replication.quorum.merging_nodes",
    "LWWMap",
    "founded\x1fmerging",
    is_bookkeeping=True,
)

# --- ended runs and rights

RUN_CLAIMS: Final[HiddenKind] = HiddenKind(
    "Each node's claims to its ended runs",
    "replication.ended_runs.claims",
    "LWWMap",
    "ended-runs\x1fclaims",
    is_bookkeeping=True,
)
RUN_CONFIRMATIONS: Final[HiddenKind] = HiddenKind(
    "Confirmations of those claims",
    "replication.ended_runs.claims",
    "LWWMap",
    "ended-runs\x1fconfirmations",
    is_bookkeeping=True,
)
RUN_LEDGER: Final[HiddenKind] = HiddenKind(
    "A page of sealed and folded runs", "replication.ended_runs.ledger", "LWWMap", "{ended-runs}\x1fledger-"
)
RUN_OWNERS: Final[HiddenKind] = HiddenKind(
    "The member of each run", "node.rights.run_owners", "LWWMap", "rights-owners\x1fdisks", is_bookkeeping=True
)
RIGHTS_CLAIM: Final[HiddenKind] = HiddenKind(
    "Who takes over the rights of ended runs", "node.rights.own_rights", "LWWRegister", "rights\x1f"
)
RIGHTS_SHARES: Final[HiddenKind] = HiddenKind(
    "How a bounded counter is shared", "runtime.state.counter_shares", "LWWMap", "rights-shares\x1f"
)

# --- actors and instances

INSTANCE: Final[HiddenKind] = HiddenKind(
    "An instance's template",
    "runtime.registry.instances",
    "FWWRegister",
    SPAWNED_PREFIX,
    transfer=Transfer.IN_STEPS,
    deletion=Deletion.BY_OWNER,
    listing=Listing.OWN_SYSTEMS,
)
NAMESAKE: Final[HiddenKind] = HiddenKind(
    "An instance whose name another template has too",
    "runtime.registry.instances",
    "FWWRegister",
    NAMESAKE_PREFIX,
    transfer=Transfer.IN_STEPS,
    deletion=Deletion.BY_OWNER,
    listing=Listing.OWN_SYSTEMS,
)
DEADLINE: Final[HiddenKind] = HiddenKind(
    "When an instance ends",
    "runtime.durable.expiry.deadlines",
    "MVRegister",
    DEADLINE_PREFIX,
    transfer=Transfer.IN_STEPS,
    deletion=Deletion.BY_OWNER,
)
ALIASES: Final[HiddenKind] = HiddenKind(
    "The stored names of renamed actors and actions",
    "runtime.registry.aliases",
    "LWWMap",
    ALIASES_KEY,
    change=Change.SETTING,
    listing=Listing.OWN_ITEMS,
)
PER_NODE_ACTORS: Final[HiddenKind] = HiddenKind(
    "The actors with one instance for each node",
    "runtime.placement.per_node",
    "GSet",
    "per-node actors\x1f",
    change=Change.SETTING,
)
DECLARED_FORMATS: Final[HiddenKind] = HiddenKind(
    "The formats of a system's states and rows", "edge.grpc_api.stored_formats", "LWWMap", "declared formats\x1f"
)
DECLARED_FIELDS: Final[HiddenKind] = HiddenKind(
    "The fields that an action's releases have had",
    "edge.grpc_api.hosts.declared_fields",
    "GSet",
    "declared fields\x1f",
)
REPEATED_FIELDS: Final[HiddenKind] = HiddenKind(
    "Those that one release has had twice", "edge.grpc_api.hosts.declared_fields", "GSet", "repeated fields\x1f"
)
IGNORED_FIELDS: Final[HiddenKind] = HiddenKind(
    "Fields without which queued work may run",
    "runtime.turns.deduplication.ignored_fields",
    "ORSet",
    IGNORED_FIELDS_PREFIX,
    change=Change.SETTING,
)

# --- timers and topics

TIMED_ACTOR: Final[HiddenKind] = HiddenKind(
    "An actor whose timers run",
    "runtime.durable.schedules.timer_registry",
    "EWFlag",
    TIMED_PREFIX,
    transfer=Transfer.IN_STEPS,
    deletion=Deletion.BY_OWNER,
)
TIMER_STARTS: Final[HiddenKind] = HiddenKind(
    "When an actor's timers began",
    "runtime.durable.schedules.timers",
    "LWWRegister",
    "timer starts\x1f",
    deletion=Deletion.BY_OWNER,
    is_bookkeeping=True,
)
NODE_SCHEDULES: Final[HiddenKind] = HiddenKind(
    "The progress of a per-node actor's schedules",
    "runtime.durable.schedules.node_schedules",
    "LWWRegister",
    "node schedules\x1f",
)
SUBSCRIBERS: Final[HiddenKind] = HiddenKind(
    "A topic's durable subscriptions", "runtime.topics.channels", "ORSet", "listener\x1f", deletion=Deletion.BY_OWNER
)
FORMER_SUBSCRIBERS: Final[HiddenKind] = HiddenKind(
    "A topic's ended subscriptions", "runtime.topics.channels", "ORSet", "former listener\x1f"
)
SUBSCRIBED_INSTANCES: Final[HiddenKind] = HiddenKind(
    "The instances that subscribe to a topic",
    "runtime.topics.channels",
    "ORSet",
    "channel\x1f",
    deletion=Deletion.BY_OWNER,
)

# --- durable work

CLIENT_CALL: Final[HiddenKind] = HiddenKind(
    "A client's durable call",
    "runtime.durable.calls.scheduled_calls",
    "LWWRegister",
    SCHEDULE_PREFIX,
    transfer=Transfer.IN_STEPS,
    listing=Listing.OPERATORS,
)
JOB: Final[HiddenKind] = HiddenKind(
    "A job's owner and outcome",
    "runtime.durable.jobs.records",
    "LWWMap",
    "job\x1f",
    mark="\0job",
    change=Change.RUNTIME,
    transfer=Transfer.IN_STEPS,
    listing=Listing.OPERATORS,
)
JOB_STARTS: Final[HiddenKind] = HiddenKind(
    "The jobs that a node has started without a record",
    "runtime.durable.jobs.starts",
    "MVRegister",
    "job\x1f\x1f",
    change=Change.RUNTIME,
    transfer=Transfer.IN_STEPS,
)
PAUSED_QUEUES: Final[HiddenKind] = HiddenKind(
    "The queues that are paused", "runtime.kernel.pauses", "ORSet", "pauses", change=Change.SETTING
)
QUEUE_OWNER: Final[HiddenKind] = HiddenKind(
    "The node that runs a queue of tasks", "runtime.durable.delivery.ownership", "LWWRegister", "queue\x1f"
)
STAND_IN: Final[HiddenKind] = HiddenKind(
    "The queues that a node runs for an absent one",
    "runtime.durable.delivery.ownership",
    "ORSet",
    "stand-in\x1f",
    is_bookkeeping=True,
)
OFFLINE_SINCE: Final[HiddenKind] = HiddenKind(
    "Since when a node has had no majority",
    "runtime.durable.delivery.offline_period",
    "LWWRegister",
    "offline since\x1f",
    is_bookkeeping=True,
)
SHARED_CALLS: Final[HiddenKind] = HiddenKind(
    "Which of a node's calls a majority has",
    "runtime.durable.calls.shared_calls",
    "LWWRegister",
    "shared calls\x1f",
    is_bookkeeping=True,
)
PARTINGS: Final[HiddenKind] = HiddenKind(
    "When members have lost their links", "runtime.durable.tasks.absences", "ORSet", "partings\x1f", is_bookkeeping=True
)

# --- other clusters

MESH_ID: Final[HiddenKind] = HiddenKind(
    "The id in this mesh's operation ids", "node.remote.mesh_id", "LWWRegister", "remote\x1fmesh-id"
)
SITE_ID: Final[HiddenKind] = HiddenKind(
    "The id in this mesh's durable calls", "runtime.placement.remote_systems", "LWWRegister", "remote\x1fsite-id"
)
RESTORED: Final[HiddenKind] = HiddenKind(
    "When the restored backups were made",
    "runtime.durable.delivery.sites.restored_calls",
    "LWWMap",
    "remote\x1frestored",
)
DELIVERED: Final[HiddenKind] = HiddenKind(
    "The latest call that has reached a remote system",
    "runtime.durable.delivery.sites.restored_calls",
    "LWWMap",
    "remote\x1fdelivered\x1f",
)
FORGOTTEN_SITES: Final[HiddenKind] = HiddenKind(
    "The sites whose receipts were dropped",
    "runtime.turns.deduplication.site_receipts",
    "LWWMap",
    "remote\x1fforgotten",
)

# --- access

REVOKED_TOKEN: Final[HiddenKind] = HiddenKind(
    "A revoked token or sign-in", "node.security.revoked_tokens", "EWFlag", "revoked token\x1f"
)
PAGE_GRANT: Final[HiddenKind] = HiddenKind(
    "What a sign-in link grants", "edge.pages.sign_ins", "FWWRegister", "page grant\x1f"
)
PAGE_CLAIM: Final[HiddenKind] = HiddenKind(
    "The browser that has used such a link", "edge.pages.sign_ins", "FWWRegister", "page claim\x1f"
)
PAGE_FIRST_KEY: Final[HiddenKind] = HiddenKind(
    "The gossip key of a sign-in that was issued without one",
    "edge.pages.sign_ins",
    "FWWRegister",
    "page first key\x1f",
)
PAGE_REVOCATIONS: Final[HiddenKind] = HiddenKind(
    "A random id for each revocation of a holder", "edge.pages.sign_ins", "GSet", "page revocations\x1f"
)
PAGE_URL: Final[HiddenKind] = HiddenKind(
    "Where a node serves the page", "edge.pages.urls", "LWWRegister", "page url\x1f", is_bookkeeping=True
)

KINDS: Final[tuple[HiddenKind, ...]] = (
    ANNOUNCEMENT,
    VOTERS,
    NON_VOTERS,
    CANDIDATES,
    NEXT_REMOVAL,
    REMOVED_FROM,
    BOOTSTRAP,
    MERGING,
    RUN_CLAIMS,
    RUN_CONFIRMATIONS,
    RUN_LEDGER,
    RUN_OWNERS,
    RIGHTS_CLAIM,
    RIGHTS_SHARES,
    INSTANCE,
    NAMESAKE,
    DEADLINE,
    ALIASES,
    PER_NODE_ACTORS,
    DECLARED_FORMATS,
    DECLARED_FIELDS,
    REPEATED_FIELDS,
    IGNORED_FIELDS,
    TIMED_ACTOR,
    TIMER_STARTS,
    NODE_SCHEDULES,
    SUBSCRIBERS,
    FORMER_SUBSCRIBERS,
    SUBSCRIBED_INSTANCES,
    CLIENT_CALL,
    JOB,
    JOB_STARTS,
    PAUSED_QUEUES,
    QUEUE_OWNER,
    STAND_IN,
    OFFLINE_SINCE,
    SHARED_CALLS,
    PARTINGS,
    MESH_ID,
    SITE_ID,
    RESTORED,
    DELIVERED,
    FORGOTTEN_SITES,
    REVOKED_TOKEN,
    PAGE_GRANT,
    PAGE_CLAIM,
    PAGE_FIRST_KEY,
    PAGE_REVOCATIONS,
    PAGE_URL,
)

"""The table of warnings: the text that `status` shows an operator for each condition, and for how long.

The parts of a node detect a condition and supply the values for its text. Some warnings are defined elsewhere: audit
findings (`crdtmesh.replication.transfer.audit`), errors in a contract, and problems of gossip discovery.
"""

from enum import Enum
from typing import Final, NamedTuple

SHOWN_WHILE_TRUE: Final = 0.0
"""The condition is evaluated on each `status` request."""

SHOWN_FOR_A_MINUTE: Final = 60.0
"""Seconds that a warning is shown after its last report.

A lasting condition is reported more often than that: in a mesh of a few dozen nodes, each pair exchanges a packet
within a minute.
"""

THIS_RUN: Final = float("inf")
"""The warning is shown until its condition is known to have ended, or the node is restarted."""


class _Warning(NamedTuple):
    words: str
    shown_s: float = SHOWN_WHILE_TRUE
    event: str = ""


class Condition(Enum):
    """A condition that an operator should know about.

    Attributes:
        words: the warning's text, with placeholders for the arguments of `says`.
        shown_s: how long the warning is shown after a report.
        event: the name under which it is logged; empty if it has no log event of its own.
    """

    words: str
    shown_s: float
    event: str

    def __init__(self, words: str, shown_s: float, event: str) -> None:
        self.words = words
        self.shown_s = shown_s
        self.event = event

    def says(self, **facts: object) -> str:
        """Returns the warning's text with the placeholders filled in."""
        return self.words.format(**facts)

    # --- this node

    READ_ONLY = _Warning(
        "the disk refused a write ({reason}); nothing is acknowledged: fix the disk, then restart", THIS_RUN
    )
    DISK_REFUSES = _Warning(
        "the disk of {directory} refuses writes ({reason}); nothing is acknowledged: free some space or fix the disk, "
        "and the node resumes by itself"
    )
    STORE_LOCKED = _Warning(
        "{reason} in {directory}; nothing is acknowledged: end that program's transaction, and the node resumes by "
        "itself"
    )
    DISK_HANGS = _Warning(
        "a write to the disk of {directory} is {seconds} s overdue; nothing is acknowledged: check the disk, and the "
        "node resumes by itself"
    )
    CLOCK_NOT_SET = _Warning(
        "this machine's clock is not set, so the node counts on from the last time on its disk: schedules and delayed "
        "calls run late, and work with an expiry may not run; set the clock"
    )
    COPIED = _Warning("another process used this node's replica id; the node took a new id", THIS_RUN)
    EMPTY = _Warning("this node starts empty; {elsewhere}", THIS_RUN, "data.elsewhere")
    DISK_NEARLY_FULL = _Warning(
        "the disk of {directory} has {mib} MiB left: free some space, because a node with a full disk accepts no "
        "updates",
    )
    DESCRIPTORS_USED = _Warning(
        "{used} of {most} file descriptors are used up: at the limit, clients can't connect and files can't be "
        "opened; raise LimitNOFILE of the service, or ulimit -Hn",
    )
    OVERLOADED = _Warning(
        "the queue delay is {delay_ms} ms, and {count} requests have been refused for overload since the start. The "
        "last, {seconds} s ago, got: {refusal:.300}",
    )
    STREAMS_FULL = _Warning(
        "{most} HTTP streams are open, so further streams are refused with 429: spread the pages over more nodes",
    )
    PAGE_NOT_RELOADED = _Warning("the page is served as it was before its last change: {reason}")
    BACKLOG_OVERFLOWED = _Warning(
        "plain messages for large topics ({count}) have reached no actor, because this node's backlog was full: "
        "publish more slowly. Shown for an hour",
    )
    FINISHED_TASKS_DROPPED = _Warning(
        "the records of {count} finished tasks were dropped at the limit of 500,000 or 30 days, so a member that has "
        "been running apart may repeat those tasks: check its durable calls before it returns, or remove it by "
        "crdtmesh members remove. Shown for a week",
    )
    LISTENER_AWAY = _Warning(
        "{messages} durable messages wait for {actor!r:.128}, which has no host on any node, the oldest for {hours} h. "
        "The oldest are dropped above 200,000 or 64 MiB, and after 30 days. If the subscriber is gone permanently: "
        "crdtmesh actors delete {actor:.128}",
    )
    REPLICA_IDS_USED = _Warning(
        "the system {system!r:.64} has used {used} of {most} replica ids, one for each start of a node that wrote to "
        "it: look for a node that keeps restarting, and move the data to a new system before the limit",
    )
    RIGHTS_STRANDED = _Warning(
        "stock of {amount} in {counters} bounded counters cannot be sold, because members that were removed, replaced "
        "or restored hold it ({holders:.200}). To free it: crdtmesh state reclaim"
    )
    DISK_CONFLICTS = _Warning(
        "no state is exchanged with {names}, because counters would count twice: one side has the state of an old "
        "copy of a disk. {advice}",
        event="link.disk_conflicts",
    )
    COUNTED_TWICE = _Warning(
        "this node's disk was merged although a copy of it had folded the same runs, so counters that it has updated "
        "may be too high: check them, and correct them by an update"
    )
    FOLDING_DELAYED = _Warning(
        "{name!r:.64} has been away for over a week, and counters grow with each restart until it returns. If it is "
        "gone permanently: crdtmesh members remove {name:.64}",
    )

    # --- its store

    STORE_UNREACHABLE = _Warning(
        "the database {url} has not answered for {seconds} s ({reason}); nothing is acknowledged"
    )
    STORE_SET_BACK = _Warning(
        "{url} was set back and had lost commits of this node, which started as from a backup. Acknowledged writes "
        "that no other node has are lost; a failover needs synchronous replication",
        event="store.set_back",
    )
    STORE_NOT_MIGRATED = _Warning(
        "the store in {directory} keeps its old table, in which large entries slow down all writes, because the "
        "migration was not possible ({reason}): free some space or fix the disk, and restart the node",
        THIS_RUN,
    )
    STORE_UNSAFE = _Warning(
        "{url} runs with {setting}, so a crash of that server can lose acknowledged writes", event="store.unsafe"
    )
    STORE_NOT_VERIFIED = _Warning(
        "PROXY_DATABASE_SSL_VERIFY is ignored because PROXY_DATABASE_SSL is false, so the certificate of {url} is not "
        "verified",
        event="store.not_verified",
    )
    SPAWN_NOT_IMPORTED = _Warning(
        "the database has Spawn's table snapshots, whose states are not imported. Stop the hosts, and run: crdtmesh "
        "import spawn {url} --dry-run. To begin without these states, run: crdtmesh state update spawn-import/done "
        "enable --type EWFlag",
        event="store.spawn_not_imported",
    )
    STORE_LEFT = _Warning(
        "node {name!r} has left, but its store is not deleted yet: {reason}. To delete it anyway: "
        "crdtmesh stores delete {name} --force"
    )
    UNHELD_STORE_STALE = _Warning(
        "the store of node {name!r} {problem}, and no running node holds it: start a node on it. If the node is gone "
        "permanently: crdtmesh members remove {name}, and outside a pool crdtmesh stores delete {name} --force"
    )
    STORAGE_KEYS_UNREADABLE = _Warning(
        "the node goes on with the storage keys that it has, but can't restart: {reason}"
    )
    STORAGE_KEY_DROPPED = _Warning(
        "key {keys} is gone from the key file, but rows still use it; do not restart the node until this warning ends"
    )
    OLD_ROWS_REMAIN = _Warning("all rows have the new key, but their old bytes could not be erased yet: {reason}")

    # --- durable work

    DEAD_LETTERS = _Warning(
        "{count}{share} for {target:.200}: list the reasons with crdtmesh calls, then use crdtmesh calls retry ID or "
        "crdtmesh calls drop ID; dead letters are deleted after a week",
    )
    WORK_STUCK = _Warning(
        "{count} for {target:.200} waiting for up to {age}: check the hosts, and the last errors in crdtmesh calls",
    )
    WORK_UNREADABLE = _Warning(
        "queued work for {target:.200} waits, because this node's host cannot read it: {reason:.300}; deploy a release "
        "that can within a day, or drop the work with crdtmesh calls drop ID",
    )
    FIELD_UNKNOWN = _Warning(
        "queued work or events have a field that this node's host lacks. If its release will not return soon, run them "
        "without its value: crdtmesh calls ignore-field {arguments}",
    )
    SCHEDULE_UNREADABLE = _Warning(
        "this node cannot read cron schedules ({count}), such as one of {actor:.200}, so they may not run until a "
        "retry succeeds: {reason:.300}",
    )
    SCHEDULE_NOT_STORED = _Warning(
        "this node cannot store cron schedules ({count}), such as that of {target:.200}, so they do not run until a "
        "retry succeeds: {reason:.300}",
    )
    TARGET_UNDECLARED = _Warning(
        "no host has declared {target!r:.200}, and the pipes or forwards of queued work wait for it ({count}), for up "
        "to a day; an ordered subscriber gets no later message meanwhile. Start its host, or if the name is misspelt, "
        "find the work with crdtmesh calls and drop it with crdtmesh calls drop ID",
    )
    HANDLERS_HUNG = _Warning(
        "a host of this node has hung handlers of {actor:.200} ({count}), so the actor's other hosts are preferred "
        "until they end. Restart the host that has logged host.notice, and give blocking requests a timeout",
    )
    HOST_SILENT = _Warning(
        "a host of this node has not answered {target:.200}, and has sent nothing since a call to it timed out. If a "
        "handler blocks it, none of its actors work: restart the host, and move blocking work into a thread",
    )
    PATTERN_HAS_SYSTEM = _Warning(
        "the pattern {pattern!r} of the setting {setting} does not apply to {shown!r:.200}, because patterns match the "
        "key without its system. Put a pattern for the key alone under [{setting}.{system}], or write "
        "PATTERN=VALUE@{system}. Shown until a restart"
    )
    WRITE_DIVERGED = _Warning(
        "a retried job or other task of {caller:.128} wrote to {target:.200} with another argument than an earlier "
        "attempt, so both writes were applied (cases: {cases}). If only a time or a random id differed, correct "
        "the state, and name the call with ctx.actor(..., operation_id=...). Shown for a week, or until a restart",
    )
    EXPIRY_STOPPED = _Warning(
        "a host without the ttl has stopped the expiry of {template:.200}. If that was a mistake, give all hosts the "
        "ttl: each instance expires again from its next change. Shown for up to a week, or until a restart",
    )
    INIT_FAILED = _Warning("the init action of {actor:.200} failed, and is retried before a later call: {reason:.300}")
    INIT_NOT_RETRIED = _Warning(
        "the init action of {actor:.200} failed, and is not retried because the state has changed since: "
        "{reason:.300}; crdtmesh actors stop makes the next call run it",
    )
    RESOLVE_REFUSED = _Warning(
        "the calls of {actor:.200} fail, because its action resolve has requested calls or messages. Declare the actor "
        "with init_effects=True"
    )
    ACTORS_AWAIT_STATE = _Warning(
        "this node is new, so the init actions and timers of {actors:.200} wait for its cluster's state; connect it to "
        "another node",
    )
    ACTORS_NOT_RUNNING = _Warning(
        "the application {actors:.200} is not running, so this node is not ready: {reason:.500}",
    )
    HOST_VANISHED = _Warning(
        "the host of {actors:.200} vanished without leaving, so this node cannot run these actors: start the host "
        "again, or let the node run it with --host-command",
    )
    WORK_WITHOUT_HOST = _Warning(
        "{count} for {target:.200} waiting for up to {age}, because no node has a host for the actor: start a host, or "
        "drop the work with crdtmesh calls drop ID",
    )
    PROJECTION_INCOMPLETE = _Warning(
        "the projection {actor!r:.128} is incomplete: it has missed {count} of {source!r:.128} (latest gap: "
        "{latest:.300}); list the gaps with crdtmesh calls, then rebuild it or accept a gap with "
        "crdtmesh calls drop ID",
    )
    PROJECTION_WITHOUT_EVENTS = _Warning(
        "{action!r:.128} of the projection {actor!r:.128} gets no events, because it takes {taken:.200}, and "
        "{source!r:.128} has only {known:.200}: name one of these classes, or take a dict to get every event",
    )
    PROJECTION_BEHIND = _Warning(
        "the projection {actor!r:.128} is {count} behind {source!r:.128} ({reason:.300}); see crdtmesh calls",
    )

    # --- its security

    OPEN_ENDPOINTS = _Warning(
        "--insecure: the gRPC and HTTP endpoints are neither encrypted nor guarded; anyone who reaches them can read "
        "and change everything",
        THIS_RUN,
    )
    UNKNOWN_USERS = _Warning(
        "the kernel does not report who owns a connection, so all users of this machine have an operator's rights; "
        "allow AF_NETLINK and the module tcp_diag, or accept that by api_loopback = true",
        THIS_RUN,
    )
    OPEN_TO_PEERS = _Warning(
        "--insecure: peers are neither encrypted nor authenticated; anyone who reaches the gossip or link port can "
        "join, read and change everything",
        THIS_RUN,
    )
    PLAIN_LINKS = _Warning(
        "links are plain, and nodes with a certificate refuse them: there is an authority but no certificate for "
        "{name}; run crdtmesh certs issue {name}",
        THIS_RUN,
    )
    CERTIFICATE_ENDS = _Warning("{owner} certificate ends on {at}, in {days} days: {remedy}")
    CERTIFICATE_ENDED = _Warning("{owner} certificate ended on {at}, so broken links can't reconnect: {remedy}")
    PEER_CERTIFICATES_END = _Warning(
        "certificates of other nodes expire, and can't be renewed automatically: {nodes}; run crdtmesh status on those "
        "nodes for the cause and the remedy",
    )
    ISOLATED = _Warning(
        "this node is isolated, and serves only local clients, because its certificate has expired: it ended on {at}, "
        "and the clock says {now}. If the clock is right, run {remedy}",
    )
    CERTIFICATE_NOT_BEGUN = _Warning(
        "this node is isolated, and serves only local clients, because its certificate is not valid yet: it begins on "
        "{at}, and the clock says {now}. Set the clock, or if it is right, run {remedy}",
    )
    REVOKED = _Warning(
        "this node is isolated, because its certificate is revoked: it refuses callers on other machines, and the "
        "writes of its own machine reach no other node; to readmit it, run {remedy}"
    )
    REVOCATIONS_NOT_STORED = _Warning(
        "{path} can't be updated, so this node forgets revocations when it restarts, and gets no new gossip key: check "
        "the file, the permissions of its folder and the free space",
    )
    ROTATION_UNFINISHED = _Warning(
        "a revocation has ordered a new gossip key, which is not in {path}: check that this node can replace that file "
        "and reach another member, or copy the file from one. If all nodes say this, repeat crdtmesh members revoke",
    )
    CLIENT_CERTIFICATES_END = _Warning(
        "client certificates expire: {clients}; replace them with crdtmesh certs issue --renew, or end them with "
        "crdtmesh members revoke NAME --role ROLE",
    )
    TOKENS_END = _Warning(
        "client tokens expire: {tokens}; replace them with crdtmesh tokens issue, or remove them with crdtmesh tokens "
        "revoke",
    )

    # --- its address, and discovery

    ADDRESS_LOST = _Warning(
        "the address {address} is gone from this machine: other nodes can't reach this node there",
        THIS_RUN,
        "address.lost",
    )
    NO_ADDRESS = _Warning(
        "this node is isolated, and serves only local clients, because the machine has no address for bind = {bind}. "
        "It rejoins when there is one: check the network, and use bind = 0.0.0.0 if DHCP assigns the addresses",
        THIS_RUN,
        "address.lost",
    )
    NO_API_ADDRESS = _Warning(
        "api_bind: {address} is no address of this machine, so clients can't connect there until it is: check the "
        "network, and use api_bind = 0.0.0.0 if DHCP assigns the addresses",
        THIS_RUN,
        "address.lost",
    )
    NAME_TAKEN = _Warning(
        "the name {name!r} is used by {other} too; start one of the two with another --name",
        SHOWN_FOR_A_MINUTE,
        "member.name_conflict",
    )
    OTHER_KEYS = _Warning(
        "{host} and this node have different gossip keys, so they can't be in one cluster; a machine gets its "
        "keys by the command that crdtmesh invite prints on the first one, and crdtmesh keys list compares them",
        SHOWN_FOR_A_MINUTE,
        "member.other_keys",
    )
    HIDDEN = _Warning(
        "{announcement}, which is unreachable from this machine (heard from {host}); start that node with --bind and "
        "its own address in this network",
        SHOWN_FOR_A_MINUTE,
        "member.apart",
    )
    APART = _Warning(
        "this node tells others its address as {address}, where {name} at {host} can't reach it; start it with --bind "
        "and its own address in that network",
        event="member.apart",
    )
    OTHER_CLUSTER = _Warning(
        "{name} at {address} is in another cluster and shares no state with this node; if it should, start it with "
        "--cluster {cluster} and the same cluster.secret, else leave it off --join",
        event="member.other_cluster",
    )
    ALONE = _Warning(
        "this node is alone, and could not join at {addresses}; check that a node runs there, and that its gossip "
        "port is open from here by TCP and UDP",
        SHOWN_FOR_A_MINUTE,
        "discovery.unanswered",
    )
    NO_LINK = _Warning(
        "{name!r} is a member, but nothing replicates: links to {trouble}; check that port, and the node's log",
    )
    CLOCK_AHEAD = _Warning(
        "the writes of {name!r} are stamped more than a minute ahead of this node's clock, and win over concurrent "
        "writes: set both clocks by NTP; this ends after as long as the clock was ahead, or when that node starts on "
        "an empty directory",
    )

    # --- majorities; `share` says how many voters are affected, and what that means for the majority

    VOTERS_AWAY = _Warning(
        "unreachable voters: {names}{share}; start them or fix the network, and remove only a node that will never "
        "come back: crdtmesh members remove {name}",
    )
    VOTERS_BEHIND = _Warning(
        "voters that started without their previous state: {names}{share}; if that lasts, crdtmesh status on them says "
        "what helps",
    )
    VOTERS_BROKEN = _Warning(
        "the disk refused a write, so it does not count toward quorum: {names}{share}; free space or fix the disk, and "
        "restart the node",
    )
    VOTERS_WITHOUT_DATABASE = _Warning(
        "voters that can't write to their disk or their database: {names}{share}; crdtmesh status on them names the "
        "cause",
    )
    VOTER_WITHOUT_DATA = _Warning(
        "{name!r} started without its data, as did more than half of the voters. What they had acknowledged may be "
        "nowhere else, so majorities wait: start it on its directory if that can be found, or go on without by "
        "crdtmesh members remove {name:.64} --force",
    )
    TOO_FEW_FOR_EXPECTED = _Warning(
        "expected_nodes = {expected} requires {needed} voters for a majority, and this node reaches {reached}: start "
        "more nodes, or if the cluster has shrunk permanently, restart each node with a lower expected_nodes",
    )
    VOTERS_MAX_EVEN = _Warning(
        "voters_max = {own} is even, and tolerates no more failures than {odd}; use an odd number",
    )
    VOTERS_MAX_DIFFERS = _Warning(
        "this node has voters_max = {own}, but the cluster keeps {limit} voters for as long as {names} have that "
        "value; give all nodes the same value",
    )
    VOTERS_MAX_BELOW_EXPECTED = _Warning(
        "the cluster keeps {expected} voters instead of voters_max = {limit}, because this node has expected_nodes = "
        "{expected}; restart it with at most {limit}",
    )
    STATE_AWAITED = _Warning(
        "this node is not ready, because it started empty and has not received its cluster's state; start the other "
        "nodes, and check discovery and --join",
    )
    FETCHING = _Warning(
        "this node is fetching its cluster's state from {names:.200}, and has {percent} % of the updates; wait until "
        "it is ready before you stop another node",
    )
    PATIENCE_OVER = _Warning(
        "this node has stopped waiting for the instances and subscriptions that it missed from {names:.200}, and "
        "decides from its own copy until they arrive; check the link, or use another node",
    )
    PEER_TOO_SLOW = _Warning(
        "{name!r} has answered too slowly for a minute, so subscriptions and cancellations no longer wait for it, and "
        "it may miss messages or run a cancelled call; check its line",
    )
    VOTERS_DISTANT = _Warning(
        "round trips to the voters {names:.200} exceed the limit of 1.5 s, so delayed calls wait, and single-writer "
        "actors may fail here; check the lines, or host these actors nearer to a majority",
    )
    SOURCE_LOST = _Warning(
        "this node has only part of its cluster's state, because the transfer from {name!r:.64} was interrupted. "
        "Durable messages, and actors that are available or write locally, wait: start that node. If it is gone "
        "permanently, give up the rest of its data: crdtmesh members remove {name:.64}",
    )
    COPY_INCOMPLETE = _Warning(
        "this node's copy is incomplete, because {name!r:.64} was removed during the transfer. Data that no remaining "
        "node has is lost, unless you restore a backup",
        THIS_RUN,
        "state.incomplete",
    )
    FOUNDER_AWAITED = _Warning(
        "this node does not finish its join while {name!r:.64}, which may be the only voter, is unreachable: start "
        "that node. If it is gone permanently: crdtmesh members remove {name:.64}",
    )
    CATCH_UP_BLOCKED = _Warning(
        "there is no majority, because {names:.200} cannot count toward quorum without {name!r:.64}: start that node. "
        "If it is gone permanently, give up the writes that only it has: crdtmesh members remove {name:.64} --force",
    )
    JOIN_ABANDONED = _Warning(
        "{name!r:.64} became unreachable before it had joined, which delays the end of expired states and instances: "
        "start that node. If it is gone permanently: crdtmesh members remove {name:.64}",
    )
    MAJORITY_IS_ONE_DISK = _Warning(
        "{voter!r:.64} is the only voter while the state is transferred to {names:.200}, so a write at level majority "
        "may be on one disk only; keep that node running",
    )
    PEER_AWAITED = _Warning(
        "this node is new, and requests that need a majority wait for a link to {name!r:.64}: start that node, "
        "or continue without it by crdtmesh members remove {name:.64}",
    )
    SOLE_VOTER_AWAITED = _Warning(
        "this node has found another cluster, and shares no state with it until {name!r:.64}, the only voter of its "
        "own cluster, has joined it: start that node. If it is gone permanently, see Bootstrapping in the manual",
    )
    OTHER_ORIGIN = _Warning(
        "{name!r:.64} belongs to another cluster of this name. Both have single-writer state, so they stay apart: stop "
        "all nodes of one cluster, back them up, and start them with empty stores",
    )
    MERGE_INTERRUPTED = _Warning(
        "this node's cluster has begun to merge with that of {name!r:.64}, and has no majority without its state: "
        "connect that node. If it is gone permanently, run crdtmesh members remove --force for it",
    )
    VALUES_GIVEN = _Warning(
        "this node wrote {count} linearizable registers while it was alone. Its values apply where the mesh had none; "
        "the others are saved as losing siblings",
        THIS_RUN,
    )

    # --- other meshes

    REMOTE_UNAVAILABLE = _Warning(
        "remote system {system!r} is unavailable, so its calls fail and its durable calls wait: {problem:.1000}",
    )
    REMOTE_THROUGH_PEER = _Warning(
        "this node reaches remote system {system!r} only through other nodes: {problem:.1000}",
    )
    REMOTE_BACKLOG_OLD = _Warning(
        "{count} durable calls wait for remote system {system!r}, the oldest for {hours} hours; crdtmesh calls shows "
        "why, and the setting remote_backlog_max limits their number",
    )
    REMOTE_CERTIFICATE_ENDS = _Warning(
        "the certificate in {path} is valid until {at}, and calls to remote system {system!r} need it; replace it with "
        "a new one from that mesh",
    )
    NATS_IGNORED = _Warning(
        "{variable} is ignored, because nodes do not use NATS: {advice}", THIS_RUN, "remote.nats_ignored"
    )

    # --- older versions

    UNSUPPORTED_VERSION = _Warning(
        "{name!r} runs a version to which this node does not link, so both may run the same work: "
        "stop it, and upgrade it",
    )
    NEWER_VERSION = _Warning(
        "{name!r} runs a newer version, to which this node does not link, so both may run the same work: "
        "stop this node, and upgrade it",
    )
    UPGRADED_PEER = _Warning(
        "{name!r} already uses the features of {version}, so this node does not link to it until its own members are "
        "upgraded: upgrade {names}, or use crdtmesh members remove",
    )
    OLDER_VERSION = _Warning(
        "{name!r} runs an older version: until it is upgraded, or removed by crdtmesh members remove, the features "
        "that version {version} added wait, or are refused",
    )
    OLDER_AFTER_UPGRADE = _Warning(
        "{name!r} runs an older version, or has not announced its version, but this mesh already uses the features "
        "of {version}, and does not link to an older one: upgrade it, or remove it by crdtmesh members remove",
    )

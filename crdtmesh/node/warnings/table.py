"""The table of warnings: the text that `status` shows an operator for each condition, and for how long.

The parts of a node find out that a condition holds, and give its facts. Some warnings have other tables: findings of an
audit (`crdtmesh.replication.transfer.audit`), faults of a contract, and trouble that gossip has with discovery.
"""

from __future__ import annotations

from enum import Enum
from typing import Final, NamedTuple

SHOWN_WHILE_TRUE: Final = 0.0
"""Looked up whenever somebody asks for the status."""

SHOWN_FOR_A_MINUTE: Final = 60.0
"""Seconds since the last report. A condition that lasts is reported more often: in a mesh of some dozen nodes, each
pair has exchanged a packet by then."""

THIS_RUN: Final = float("inf")
"""Until it is known to have ended, or the node is restarted."""

_UPGRADE: Final = "{name!r} runs an older version: until it is upgraded, or removed by crdtmesh members remove, "


class _Row(NamedTuple):
    words: str
    shown_s: float = SHOWN_WHILE_TRUE
    event: str = ""


class Condition(Enum):
    """A condition that an operator should know of.

    Attributes:
        words: of the warning; in braces are the facts that `says` takes.
        shown_s: for how long it is shown after a report.
        event: the log event that `Noted` makes of it; empty for none.
    """

    words: str
    shown_s: float
    event: str

    def __init__(self, words: str, shown_s: float, event: str) -> None:
        self.words = words
        self.shown_s = shown_s
        self.event = event

    def says(self, **facts: object) -> str:
        """The warning."""
        return self.words.format(**facts)

    # --- this node

    READ_ONLY = _Row("the disk refused a write ({reason}); nothing is acknowledged: mend that, then restart", THIS_RUN)
    COPIED = _Row("another process used this node's replica id; a fresh one was taken", THIS_RUN)
    EMPTY = _Row("this node starts empty; {elsewhere}", THIS_RUN, "data.elsewhere")
    DISK_NEARLY_FULL = _Row(
        "the disk of {directory} has {mib} MiB left: make room, for once it refuses a write the node takes no more "
        "updates until it is restarted",
    )
    DESCRIPTORS_USED = _Row(
        "{used} of {most} file descriptors are used up: without one nobody can connect, and no file be opened; raise "
        "LimitNOFILE of the service, or ulimit -Hn",
    )
    LISTENER_AWAY = _Row(
        "{messages} kept messages wait for {actor!r:.128}, which no node has a host of, the oldest for {hours} h. The "
        "oldest are dropped above 200,000 or 64 MiB, and after 30 days. If it is gone for good: crdtmesh actors delete "
        "{actor:.128}",
    )

    # --- its security

    OPEN_ENDPOINTS = _Row(
        "--insecure: the gRPC and HTTP endpoints are neither encrypted nor guarded; anyone who reaches them can read "
        "and change everything",
        THIS_RUN,
    )
    OPEN_TO_PEERS = _Row(
        "--insecure: peers are neither encrypted nor authenticated; anyone who reaches the gossip or link port can "
        "join, read and change everything",
        THIS_RUN,
    )
    PLAIN_LINKS = _Row(
        "links are plain, and nodes with a certificate refuse them: there is an authority but no certificate for "
        "{name}; run crdtmesh certs issue {name}",
        THIS_RUN,
    )
    CERTIFICATE_ENDS = _Row("{owner} certificate ends on {at}, in {days} days: {remedy}")
    CERTIFICATE_ENDED = _Row("{owner} certificate ended on {at}, and links that break are not made again: {remedy}")

    # --- its address, and who is found

    ADDRESS_LOST = _Row(
        "the address {address} is gone from this machine: nobody finds this node there",
        THIS_RUN,
        "address.lost",
    )
    NAME_TAKEN = _Row(
        "the name {name!r} is used by {other} too; start one of the two with another --name, unless that is where the "
        "node was a moment ago",
        SHOWN_FOR_A_MINUTE,
        "member.name_conflict",
    )
    OTHER_KEYS = _Row(
        "{host} and this node have different gossip keys, so they are no members of one cluster; a machine gets its "
        "keys by the command that crdtmesh invite prints on the first one, and crdtmesh keys list compares them",
        SHOWN_FOR_A_MINUTE,
        "member.other_keys",
    )
    HIDDEN = _Row(
        "{announcement}, which leads nowhere from this machine (heard from {host}); start that node with --bind and "
        "its own address in this network",
        SHOWN_FOR_A_MINUTE,
        "member.apart",
    )
    APART = _Row(
        "this node tells others its address as {address}, where {name} at {host} can't reach it; start it with --bind "
        "and its own address in that network",
        event="member.apart",
    )
    OTHER_CLUSTER = _Row(
        "{name} at {address} is of another cluster, and shares no state with this node; if it should, start it with "
        "--cluster {cluster} and the same cluster.secret, else leave it off --join",
        event="member.other_cluster",
    )
    ALONE = _Row(
        "this node is alone, and nobody lets it in at {addresses}; see that a node runs there, and that its gossip "
        "port is open from here by TCP and UDP",
        SHOWN_FOR_A_MINUTE,
        "discovery.unanswered",
    )
    NO_LINK = _Row(
        "{name!r} is a member, but no state passes: links to {trouble}; see that this port is open, and its log",
    )
    CLOCK_AHEAD = _Row(
        "the writes of {name!r} are stamped more than a minute ahead of this node's clock, and win over others of the "
        "same time: set both clocks by NTP; it ends after as long as the clock was ahead, or when that node starts on "
        "an empty directory",
    )

    # --- majorities; `share` is how many voters it is about, and what that means for the majority

    VOTERS_AWAY = _Row(
        "out of reach, and counted in majorities: {names}{share}; start them or mend the network, and take off only "
        "who will never come back: crdtmesh members remove NAME",
    )
    VOTERS_BEHIND = _Row(
        "started without the state that they once had: {names}{share}; if that lasts, crdtmesh status on them says "
        "what helps",
    )
    VOTERS_BROKEN = _Row(
        "the disk refused a write, so no majority counts on it: {names}{share}; make room there, or mend the disk, and "
        "restart the node",
    )
    VOTER_WITHOUT_DATA = _Row(
        "{name!r} started without its data, as did more than half of the voters. What they had acknowledged may be "
        "nowhere else, so majorities wait: start it on its directory if that can be found, or go on without by "
        "crdtmesh members remove {name:.64} --force",
    )
    PEER_AWAITED = _Row(
        "this node is new, and what takes a majority waits until it has a link to {name!r:.64}: start that one, or go "
        "on without it by crdtmesh members remove {name:.64}",
    )
    VALUES_GIVEN = _Row(
        "this node had agreed on {count} values while it was alone. They stand where the others had none; what lost is "
        "kept beside the value that stands",
        THIS_RUN,
    )

    # --- older versions

    OLD_VOTER = _Row(
        _UPGRADE + "the stop of a node or a cut of the network may lose acknowledged calls of actors with an opaque "
        "state, and a cut also entries whose life was prolonged; and no other node is taken off the voter list",
    )
    OLD_AND_FORGETFUL = _Row(
        _UPGRADE + "a node that is killed may lose a call for later that an actor has just asked for",
    )
    OLD_AND_IDLE = _Row(
        _UPGRADE + "schedules, jobs, kept messages and histories wait, or are refused",
    )
    OLD_AND_UNFENCED = _Row(
        _UPGRADE + "a pause, a restart or a partition may run a durable call, a message or a job twice, and a "
        "consumer group delivers to one node only",
    )

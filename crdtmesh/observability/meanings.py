"""The meaning of each warning of the log, and its remedy: for `crdtmesh warnings` and the manual.

A test compares these with the events that the code logs at the levels `warning`, `error` and `critical`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple


class Meaning(NamedTuple):
    """The meaning of some log events.

    Attributes:
        group: its heading in the manual.
        events: their names.
        means: the condition that they report.
        do: the remedy.
    """

    group: str
    events: tuple[str, ...]
    means: str
    do: str


def meanings() -> Iterator[Meaning]:
    """The meanings of all warnings. Links are Markdown, from the folder `docs/`."""
    for part in re.split(r"^# ", _TEXT, flags=re.MULTILINE)[1:]:
        group, *rows = part.strip().split("\n\n")
        for row in rows:
            events, _, words = row.partition("\n")
            means, do = (" ".join(text.split()) for text in words.split("\n  > "))
            yield Meaning(group, tuple(events.split()), means, do)


_TEXT: Final = """
# The disk and the node itself

storage.failed
    The disk refused a write. The node is [read-only](operations/storage.md#read-only) from then on.
  > Make room, restart it.

data.elsewhere
    The node starts empty, and another node's state lies beside its directory: the host was renamed.
  > To go on with that state: `--name OLDNAME`.

engine.failed
    A fault of the node itself; it ends. Its data are as of the last commit.
  > Restart it, report the traceback.

link.callback_failed http.failed callback.failed editor.failed document.failed
    Likewise, and the node goes on: one link, request, call or editor's connection has ended, or all connections
    of one [document](guides/editors.md).
  > Report the traceback.

loop.stalled
    The node stood still for half a second or more. With little `cpu_s` the machine gave it no time.
  > Fewer neighbours, more processors; below a second nothing else happens.

memory.short
    The process is above `memory_mb_max`: idle actors are put out of memory.
  > More memory, or a higher limit.

peers.unreadable runs.unreadable registrations.unreadable
    A file beside the state is damaged, and is passed over.
  > Nothing: it is written anew. Hosts that had registered by HTTP may have to do so again.

peers.not_written runs.not_written registrations.not_written
    Such a file can't be written.
  > See to the disk and its permissions.

shortcuts.unavailable
    A Unix socket for faster local calls can't be made.
  > Nothing: calls go by gRPC.

supervisor.not_told
    systemd could not be told how the node is doing.
  > Look at `NOTIFY_SOCKET` and the unit's `Type`.

tracing.not_sent
    The collector of traces did not take the last spans within two seconds; the process has ended without it.
  > See to the collector, or to `OTEL_EXPORTER_OTLP_ENDPOINT`.

tracing.not_heeded
    A variable of OpenTelemetry has a value that means nothing to the mesh; the usual one counts.
  > Set one that is expected, or see to a collector that takes OTLP over HTTP.

tracing.not_installed
    A variable asks for traces, and OpenTelemetry is missing.
  > `pip install 'crdtmesh[otel]'`.

# Other nodes

member.died
    A node did not answer and did not refute that.
  > See to it. If it won't come back: `crdtmesh members remove NAME`.

member.name_conflict
    Two nodes have one name; the second one is ignored.
  > Give one of them `--name`.

member.other_keys
    A machine seals gossip with other keys.
  > `crdtmesh keys list` on both; [rotation](operations/security.md#renewal-and-rotation).

member.other_cluster
    A member is of another cluster, and shares no state.
  > `--cluster` and `cluster.secret`, or leave it off `--join`.

member.apart
    A node announces an address that leads nowhere from here.
  > Start it with `--bind` or `--advertise` and its own address in this network.

address.changed address.lost
    The machine has another address, or none.
  > Nothing: the others are told, and it looks on.

link.closed
    A link ended for a reason that is no matter of course; `reason` and `detail` say which.
  > Mostly a certificate, or something else at port 7947.

discovery.mute
    This network takes no multicast.
  > Name a member by `--join`.

discovery.other_ip_version
    A node was found that speaks the other IP version.
  > Start all with IPv4 or all with IPv6 addresses.

discovery.unregistered
    The node can't announce itself by mDNS.
  > As with `discovery.mute`.

discovery.unanswered
    The node is alone: for ten seconds nobody has let it in at the addresses that it knows. What it acknowledges
    is on it only.
  > See that a node runs there, that the address is right, and that port 7946 is open by TCP and UDP.

discovery.unresolved
    A name in `join` has no address now.
  > Nothing, if it is to have one later.

packet.rejected
    A gossip packet was dropped: not sealed, damaged, or of strangers.
  > If it goes on, look who sends it.

# State

replication.rejected invocation.rejected
    A peer sent what this node doesn't understand; nothing changed.
  > Nodes of versions that don't fit together: finish the upgrade.

replication.clock_drift
    A peer's clock is far ahead of this one's, so its values win over others of the same time.
  > Set the clocks by NTP. It lasts for as long as that clock was ahead, or until that node, linked to the others,
    is stopped and starts on an empty directory.

replication.entry_large replication.entry_refused
    An entry is above 256 KiB, a Yjs document above three quarters of its limit; or it is too large to be sent.
  > Split it over several keys.

replication.identity_doubled
    Another process wrote under this node's replica id, as from a copied disk. A fresh one was taken.
  > Never copy a data directory: take a [backup](operations/storage.md#backups).

replication.event_forged replication.audit_mismatch
    A peer has other content for the same event, or other bytes after the same events. Nothing is removed for that:
    what either has lost comes back from the other.
  > Report it, with `crdtmesh state explain KEY --peer NODE`. If one of the two runs an earlier version, upgrade it: it
    can't take back what it lost.

replication.entry_restored
    Something was missing here that no update had removed. A peer had it, and it is back.
  > Test the machine's memory and disk. If they are well, report it.

mesh.not_founded mesh.not_joined
    A new node could not begin a mesh of its own, or go over to the mesh that it has met.
  > See to the disk, and start the node again.

voters.not_changed
    The node could not put itself on, or take itself off, the list of who counts.
  > It tries again; else look for `storage.failed`.

state.not_handed_over
    The node stopped, its data goes with it, and no other node had all of it. `events` are missing at the one that
    had most.
  > Start it again if its disk is still there; else see what is missing.

controller.pass_failed
    The Kubernetes controller could not finish reconciling `subject`, a system or the activators. Running pods are not
    affected.
  > It retries. If the failure lasts, check the API server and the controller's RBAC rules.

voters.not_departed
    The node left, or stopped with its data, and no majority answered to take it off the voter list.
  > `crdtmesh members remove NAME` on another one.

rights.stranded rights.not_handed_on
    The node stopped with [rights of bounded counters](reference/types/counter_bounded.md) that no peer took.
  > Start it again: it takes them back.

rights.claimed_elsewhere rights.not_requested
    Rights of an earlier run, or of a peer, could not be had.
  > Nothing, if the counter has enough on other nodes.

# Actors and their hosts

turn.failed
    A handler raised; the traceback follows. The caller got the words.
  > Mend the handler.

turn.stray_operations
    A handler changed its state after its turn; that was undone.
  > Change `ctx.state` within the turn alone.

turn.not_cancelled
    Handlers did not end when they were cancelled.
  > Don't swallow `CancelledError`.

call.failed
    A call that nobody waits for has failed: a timer, an effect, a broadcast.
  > As `code` says ([errors](guides/errors.md#codes)).

actor.definition_conflict
    Two hosts declare one actor differently.
  > Bring all of them to one version.

actor.given_up
    A handler hung: it did not end long after its deadline. Its turn was abandoned and the actor starts again. This is
    not about dead letters.
  > Let handlers end when they are cancelled, and run blocking code in threads.

actor.state_conflict
    Several nodes wrote one opaque state at once; one of them has won.
  > A [replicated type](guides/state.md), where both should count.

contract.not_reloaded
    Changed `.proto` files can't be used; the [contract](guides/contracts.md) before them stays in force.
  > Mend the file: the reason names it.

contract.left_out
    `.proto` files below a folder `google` can't be compiled. The others are served.
  > `reason` says what is wrong with them. Copies of Google's own files may be deleted.

method.not_served
    A method of a `.proto` file can't be called in this way.
  > [Streams](guides/contracts.md#streams).

watch.on_cancel_failed
    The action for the end of a watch has failed.
  > As `reason` says.

host.ended host.killed host.not_started
    The process of `--actors` ended, did not end in time, or could not be started. It is started again.
  > The lines before it say why.

host.finishing_jobs
    A host is shutting down and waits for its running jobs, at most for the drain timeout.
  > Nothing. A second signal ends the jobs at once.

host.children_unguarded
    The process that ends the children of a host could not be started, so they may outlive the host.
  > Check the limits on processes and memory.

host.not_reloaded
    Changed actors can't be used; those before the change go on.
  > Mend the file that the lines before it name, and save it.

host.late
    The actors were not there in time; the node went on without them.
  > Look for `host.*` and tracebacks above.

host.disconnected host.parent_gone
    A host lost its node; it connects again, or ends with it.
  > Nothing, if the node was stopped.

host.away host.not_restored
    A process that had registered by HTTP can't be reached; its actors are offered no more until it can.
  > Start it.

host.refused
    The node takes these actors from nobody, with the reason.
  > As it says.

host.notice
    Words of the node for the people behind a host.
  > Read them.

directory.not_announced
    The other nodes don't learn what this one offers: there is too much of it.
  > Fewer actors, or shorter names.

# Clients and identity

access.refused
    Somebody was not let in: who, what and why.
  > Another role or policy, or nothing.

client.rejected
    A client sent what can't be read.
  > See to its version.

identity.not_reloaded
    A certificate, key, token or policy file can't be used; the old one stays in force.
  > Mend the file: the reason names it.

identity.keys_not_kept
    Gossip keys were changed by a query and can't be written.
  > See to the file before the next restart.

invitation.not_removed
    The file that says who let this machine in can't be deleted; the node waits for that one at each start.
  > Delete the file at `path`.

identity.invitation_refused
    A machine came with a token that is used up, over or wrong.
  > `crdtmesh invite` again.

tickets.no_key
    The key that signs [tickets](guides/contracts.md#cross-origin-requests) of web pages can't be read or made.
  > See to the identity folder.

node.insecure node.open
    `--insecure`: everyone on the network can join, or use the endpoints.
  > [Certificates and tokens](operations/security.md).

node.plain_links
    There is an authority and no certificate for this node.
  > `crdtmesh certs issue NAME`.

# A node beside your program

embedded.shared
    Another project started this node: both share its data.
  > Another name, unless that is meant.

embedded.not_started
    The node ended and can't be started again; it is tried on.
  > As `reason` says.
"""

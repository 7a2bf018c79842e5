"""The meaning of each warning of the log, and its remedy: for `crdtmesh warnings` and the manual.

A test compares these with the events that the code logs at the levels `warning`, `error` and `critical`.
"""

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
    The disk refused a write. It is full or broken, or another program has locked the store.
    The node [steps aside](operations/storage.md#when-the-store-does-not-work) meanwhile.
  > Free space, fix the disk or end that program. Restart the node only if `crdtmesh status` says so.

store.unreachable
    The disk or database that holds the node's store does not answer. Nothing is acknowledged until it does.
  > Check the disk, or the database and the network; see `reason`.

store.set_back
    The database lost commits of this node, which started as from a backup. Acknowledged writes that no other node has
    are lost.
  > Use synchronous replication for a database that fails over.

store.spawn_not_imported
    The database has states of Spawn's proxy, which are not imported. Calls of their systems' stateful actors fail.
  > Run `crdtmesh import spawn URL`, or enable the flag `spawn-import/done` to begin without them.

store.not_verified
    `PROXY_DATABASE_SSL_VERIFY` is set, but has no effect, because `PROXY_DATABASE_SSL` is false.
  > Set both to true.

store.unsafe
    The database runs with a setting under which its crash can lose acknowledged writes.
  > Change the setting that the warning names.

data.elsewhere
    The node starts empty, but another node's data is next to its directory. The machine was probably renamed.
  > To continue with that data, start the node with `--name OLDNAME`.

state.incomplete
    An operator removed the last source of this new node during its transfer. Data that no remaining node has is lost.
  > If the source's disk or a backup can be found, start the cluster from that instead.

engine.failed
    The node hit an internal error and exits. Its data is as of the last commit.
  > Restart the node, and report the traceback.

link.callback_failed http.failed callback.failed editor.failed document.failed
    The node hit an internal error and continues. One link, request, call or editor session was ended, or all sessions
    of one [document](guides/editors.md).
  > Report the traceback.

task.failed
    A background task hit an internal error and has ended. The node continues without it; `task` names it.
  > Restart the node, and report the traceback.

loop.stalled
    The event loop stalled for half a second or more. A low `cpu_s` means that the machine gave the node no processor
    time.
  > Reduce other load on the machine, or add processors. A stall below one second has no further effect.

memory.short
    The process uses more than `memory_mb_max`, so idle actors are evicted.
  > Add memory, or raise the limit.

peers.unreadable runs.unreadable registrations.unreadable
    An auxiliary file in the data directory is damaged and is ignored.
  > Nothing; the file is rewritten. Hosts that registered by HTTP may have to register again.

peers.not_written runs.not_written registrations.not_written
    An auxiliary file in the data directory cannot be written.
  > Check the disk and its permissions.

shortcuts.unavailable
    The Unix socket for faster local calls cannot be created.
  > Nothing; calls use gRPC.

supervisor.not_told
    The node could not report its state to systemd.
  > Check `NOTIFY_SOCKET` and the unit's `Type`.

tracing.not_sent
    The trace collector did not accept the last spans within two seconds, so the process exited without sending them.
  > Check the collector and `OTEL_EXPORTER_OTLP_ENDPOINT`.

tracing.not_heeded
    An OpenTelemetry variable has an unsupported value, so the default applies.
  > Set a supported value, or use a collector that accepts OTLP over HTTP.

tracing.not_started
    OpenTelemetry rejected one of its variables, so this process exports no spans.
  > Correct the `OTEL_` variable that the error describes, and restart the node.

tracing.not_installed
    A variable enables tracing, but OpenTelemetry is not installed.
  > `pip install 'crdtmesh[otel]'`.

# Other nodes

member.died
    A node did not answer probes and did not refute the suspicion. A node with `votes = false` may be off without a
    warning, unless the cluster has `voters_max`.
  > Check that node. If it will not come back, run `crdtmesh members remove NAME`.

member.name_conflict
    Two nodes have the same name. The second node is ignored.
  > Start one of them with another `--name`.

member.other_keys
    A machine encrypts gossip with different keys.
  > Compare `crdtmesh keys list` on both machines; see [rotation](operations/security.md#renewal-and-rotation).

member.other_cluster
    A member belongs to another cluster and shares no state with this node.
  > Give it the same `--cluster` and `cluster.secret`, or remove it from `--join`.

member.apart
    A node announces an address that is unreachable from here.
  > Start it with `--bind` or `--advertise` set to its address in this network.

address.lost
    For three minutes, the machine has had no address for `bind` or `api_bind`.
  > Check its network. The node announces a new address as soon as it has one.

link.closed
    A link was refused, or its other end broke the protocol. `reason` and `detail` say why.
  > Check the certificates, and that no other program listens on port 7947.

discovery.mute
    Multicast cannot be sent from the address in `bind`.
  > Check that address, or name a member with `--join`.

discovery.other_ip_version
    A discovered node uses the other IP version.
  > Start all nodes with IPv4 addresses, or all with IPv6 addresses.

discovery.unregistered
    The node cannot announce itself by mDNS.
  > Name a member with `--join`.

discovery.unanswered
    The node has no other member yet, and for ten seconds could not join at any known address. Writes that it
    acknowledges are stored only on this node.
  > Check that a node runs there, that the address is right, and that port 7946 is open for TCP and UDP.

discovery.unresolved
    A name in `join` does not resolve at the moment.
  > Nothing, if the name will resolve later.

packet.rejected
    A gossip packet was dropped because it was unencrypted, damaged, or sent with another key or label.
  > If this continues, find out who sends the packets.

# State

replication.rejected invocation.rejected
    A peer sent a message that this node cannot parse. Nothing was changed.
  > The versions are probably incompatible. Finish the upgrade.

replication.clock_drift
    A peer's clock is far ahead of this node's clock, so the peer's writes win over concurrent writes.
  > Synchronise the clocks by NTP. The effect lasts as long as the clock was ahead, or until that node is stopped while
    linked to the others and started on an empty directory.

replication.entry_large replication.entry_refused
    An entry exceeds 256 KiB, a Yjs document exceeds three quarters of its limit, or an entry is too large to send.
  > Split it over several keys.

replication.identity_doubled
    Another process wrote under this node's replica id, for example from a copied disk. The node took a new id.
  > Never copy a data directory; take a [backup](operations/storage.md#backups) instead.

replication.event_forged replication.audit_mismatch
    A peer has different content for the same replication event, or different bytes after the same events. Nothing is
    removed: each node restores what it lost from the other.
  > Report it with the output of `crdtmesh state explain KEY --peer NODE`.

replication.entry_restored
    Data was missing on this node although no update had removed it. It was restored from a peer.
  > Test the machine's memory and disk. If they are healthy, report it.

mesh.not_founded mesh.not_joined
    A new node could not bootstrap a mesh, or could not join the mesh that it found.
  > Check the disk, and start the node again.

mesh.apart
    `peer` belongs to another cluster of this name. Both have single-writer state, so their nodes do not link.
  > Stop all nodes of one cluster, back them up, and start them empty. Copy what you need with `state restore`.

voters.not_changed
    The node could not add itself to the voter list, or remove itself from it.
  > The node retries. If that fails, look for `storage.failed`.

state.not_handed_over
    The node stopped with writes that no other member is known to have. `events` is their number. A node that keeps
    its store warns only while a member is dead.
  > Keep its data, and start it again where it reaches a member. If its storage was ephemeral, check what is missing.

controller.no_definitions
    The Kubernetes controller waits, because its resource definitions are missing or are those of Spawn 1.
  > Apply `controller.yaml`. With Spawn 1, first follow "Coming from Spawn" in the manual.

controller.pass_failed
    The Kubernetes controller could not finish reconciling `subject`, a system or the activators. Running pods are not
    affected.
  > It retries. If the failure lasts, check the API server and the controller's RBAC rules.

voters.not_departed
    The node left, or stopped and lost its data, and could not reach a majority to remove it from the voter list.
  > Run `crdtmesh members remove NAME` on another node.

voters.not_handed_over
    The node stopped before the cluster had moved its vote to another node (`voters_max`). It remains a voter.
  > Nothing, while a majority is running: it replaces the node after three minutes.

rights.stranded rights.not_handed_on
    The node stopped with [rights of bounded counters](reference/types.md#boundedcounter) that no peer accepted.
  > Start the node again, so that it reclaims the rights. If it is gone permanently, run `crdtmesh state reclaim`.

rights.claimed_elsewhere
    The node could not obtain the rights of an earlier run.
  > Nothing, if the counter has enough rights on other nodes.

# Actors and their hosts

turn.failed
    A handler raised an exception, and the caller received its message. Each distinct traceback is logged once a second.
  > Fix the handler.

turn.retried_call
    A retried handler made a nested write with another argument, which ran, or with the same one, which was skipped.
  > If that is not intended, name the call with `operation_id=`, or declare `Retry(repeat_calls=True)`.

turn.stray_operations
    A handler changed its state after its turn had ended. The change was undone.
  > Change `ctx.state` only within the turn.

turn.not_cancelled
    Handlers did not end when they were cancelled.
  > Don't swallow `CancelledError`.

call.failed
    A one-way call failed, such as a timer, an effect or a broadcast.
  > Look up its `code` under [errors](guides/errors.md#codes).

remote.unavailable
    No address of a remote system could be used. Its durable calls wait.
  > Fix the network, or the file that `reason` names. The node keeps trying.

remote.nats_ignored
    A variable that turns on NATS in Spawn's proxy is set.
  > Use the setting `remote` for calls to other meshes.

actor.definition_conflict
    Two hosts declare the same actor differently.
  > Deploy the same version to all hosts.

actor.calls_queued
    Calls of a stateless actor timed out or were refused while they waited for its other calls.
  > Declare the actor with the option `concurrent`. If it has that option, raise the limit or add hosts.

actor.rate_ignored
    An action with a rate limit runs as a call, a message or a schedule. A rate limits only jobs.
  > Submit the action as a job, or remove its rate.

actor.topic_moved
    A release has moved a topic, but some waiting messages stay with the old method, `action`. The topic now has several
    methods, or the messages name their method or were stored without their topic.
  > Check the actor's state. Let the old method handle that topic's messages until its backlog is empty.

actor.turn_held
    A one-way turn has blocked its actor for a call's default timeout. Its durable work waits for this node to join.
  > Let the transfer finish, or start the source that `crdtmesh status` names.

actor.submission_skipped
    A retry of a stateless actor submitted a job again. The job runs under its first id, so a new id names no job.
  > Pass the same `job_id=` in each attempt. If you already do, nothing.

actor.shared_event_ids
    Two projections get the same `ctx.operation_id` for an event, so an external service may drop one's requests.
  > Add `ctx.ref` to the idempotency key, while no event is failing. New and rebuilt projections have distinct ids.

actor.expiry_stopped
    A host has declared a template without its ttl, which stops the [expiry of its
    instances](guides/instances.md#releases).
  > If that was a mistake, give all hosts the ttl. Each instance then expires again from its next change.

actor.effects_dropped
    `init` or `resolve` of a Spawn host has requested calls or messages, which do not run.
  > Request them in another action.

actor.given_up
    A handler hung: it did not end long after its deadline. Its turn was abandoned and the actor starts again. This is
    not about dead letters.
  > Let handlers end when they are cancelled, and run blocking code in threads.

actor.state_conflict
    Several nodes wrote the same opaque state concurrently, and one write won. For a linearizable register, a plain
    write that had missed its first compare-and-set has replaced its value.
  > Use a [replicated type](guides/state.md) if all writes should take effect. Write a linearizable register only by
    compare-and-set or swap.

contract.not_reloaded
    The changed `.proto` files are invalid. The previous [contract](guides/contracts.md) stays in force.
  > Fix the file that `reason` names.

page.not_reloaded
    The changed folder, certificate or address of the [page](guides/browsers.md) cannot be used. The node serves the
    page as before.
  > Fix what `reason` names.

contract.left_out
    `.proto` files below a folder named `google` cannot be compiled. The other files are served.
  > See `reason`. You can delete copies of Google's own files.

views.process_ended
    The process that answers [views](guides/sql.md#sql-views) has ended. The node starts it again, and views are
    unavailable until then.
  > If it repeats, check `reason` and whether the machine has run out of memory.

method.not_served
    A method of a `.proto` file cannot be called in this way.
  > See [streams](guides/contracts.md#streams).

link.disk_conflicts
    No state is exchanged with a peer, because counters would count twice. One of the two has an old disk's state.
  > If the warning stays, [empty the side that `status` names](operations/storage.md#snapshots-and-images).

watch.on_cancel_failed
    The action that runs at the end of a watch failed.
  > See `reason`.

host.ended host.killed host.not_started
    A host of `--actors` or `--host-command` exited, was killed because it did not stop in time, or could not be
    started. A running node starts it again.
  > The preceding log lines say why.

host.children_unguarded
    The process that ends the children of a host could not be started, so they may outlive the host.
  > Check the limits on processes and memory.

host.not_reloaded
    The changed actors cannot be loaded. The previous version keeps running.
  > Fix and save the file that the preceding log lines name.

host.lifespan_failed
    The system's `lifespan` raised. If that happened at the start, the host took no work.
  > See the traceback.

host.late
    The actors were not registered in time, so the node continued without them.
  > Look for `host.*` events and tracebacks earlier in the log.

host.disconnected host.parent_gone
    A host lost its node. It reconnects, or exits if the node had started it.
  > Nothing, if the node was stopped.

host.vanished
    A host that the node did not start is gone without leaving. Unless another host here has its actors, `status`
    warns until they register again, a day has passed, or the node restarts.
  > Start the host again. Its own log says why it ended.

host.away host.not_restored
    A host that registered by HTTP is unreachable. Its actors are not offered until it is reachable again.
  > Start the host.

host.refused
    The node rejects these actor definitions.
  > See `reason`.

host.notice
    The node sent a message for the operator of this host.
  > See `text`.

directory.not_announced
    This node's list of actors is too large to announce to the other nodes.
  > Declare fewer actors, or use shorter names.

# Clients and identity

access.refused
    A request was denied. The event names the caller, the request and the reason.
  > If the request should be allowed, change the role or the policy.

client.rejected
    A client sent a request that cannot be parsed.
  > Check the client's version.

identity.not_reloaded
    A certificate, key, token or policy file is invalid. The previous version stays in force.
  > Fix the file that `reason` names.

identity.needs_attention
    A certificate or token expires soon, this node's certificate is out of date or revoked, or the revocation list
    or a new gossip key is not saved. The event is repeated daily.
  > Do what `meaning` says; see the [runbooks](operations/runbooks.md).

trust.refused
    A revocation record, a gossip key, a renewal or its sender was refused. Nothing was changed.
  > If `reason` is `clock`, set the clocks. Otherwise check the machine in `source`.

identity.keys_not_kept
    A query or a revocation changed the gossip keys, but they cannot be saved.
  > Fix the key file before the next restart.

invitation.not_removed
    The file that names the inviting node cannot be deleted, so this node waits for that node at each start.
  > Delete the file at `path`.

identity.invitation_refused
    A machine presented an invitation that is used, expired or wrong.
  > Run `crdtmesh invite` again.

tickets.no_key
    The key that signs [access tickets](guides/contracts.md#cross-origin-requests) for browsers cannot be read or
    created.
  > Check the identity folder.

node.insecure node.open
    With `--insecure`, anyone on the network can join the cluster or use the endpoints.
  > Set up [certificates and tokens](operations/security.md).

node.plain_links
    There is a certificate authority, but no certificate for this node.
  > Run `crdtmesh certs issue NAME`.

# A node beside your program

embedded.shared
    Another project started this node, so both projects share its data.
  > Use another name, unless you intend this.

embedded.old_code
    The program's changed actors could not replace the host of its embedded node. The previous version keeps running.
  > Fix the error that the message shows, and start the program again.

embedded.code_waits
    The program has other code than the host, in another folder. It takes over when earlier programs have left.
  > In a deployment, stop the previous release. A script should open the node without `actors=`.

embedded.actors_dropped
    A system was declared again, as in a notebook, and has replaced a host that had further actors.
  > If you still need those actors, declare them in the new system.

embedded.not_started
    The node exited and cannot be restarted. Attempts continue.
  > See `reason`.
"""

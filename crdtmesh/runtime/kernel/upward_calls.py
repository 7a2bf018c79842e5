"""The calls that go against the order of the runtime's layers.

For example, the router calls the life cycle, but the life cycle also needs the router to place calls again. `wiring`
says which component serves each call.
"""

from collections.abc import Callable
from typing import NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.state.durable_calls import OutboxWrite
from crdtmesh.runtime.state.history.reading import EventsLost


class UpwardCalls(NamedTuple):
    """How a component reaches one that is constructed after it. A last argument of type `int` is `now_ns`."""

    place_again: Callable[[Turn, int], None]
    """Routes a call again, because its host or peer became unavailable before the call was sent."""
    delay: Callable[[Turn, int], None]
    """Stores a delayed call until it is due."""
    submit: Callable[[Turn, int], None]
    """Stores a job: a durable call whose result is stored too."""
    hold_outbox: Callable[[OutboxWrite, int], None]
    """Keeps a turn's durable calls from starting until its write is on disk."""
    run_command: Callable[[Turn, int], None]
    """Executes a turn that is a command between nodes (`node_commands`), not a call of an action."""
    confirm: Callable[[EntryKey, int], None]
    """Asks a majority to confirm an entry's value, under a new ballot if necessary."""
    unroute: Callable[[Turn, int], None]
    """Cancels the call that a turn has passed on to another actor, because the original caller no longer waits."""
    await_rights: Callable[[Turn, int], None]
    """Retries an update of a bounded counter, once this node has reclaimed the share it held before a restart."""
    events_lost: Callable[[EventsLost, int], None]
    """Records which projections will miss history events that are about to be deleted."""
    query_view: Callable[[Turn, int], None]
    """Answers a call that queries a projection's SQL view, from this node's copy of the view's table."""
    request_ballot: Callable[[Activation, int], None]
    """Requests a ballot for an activation, once its actor has finished its running task on another node."""
    create_instance: Callable[[Activation, int], None]
    """Records the instance of a provisional activation, because a call has succeeded."""
    deleted: Callable[[Activation, int], None]
    """Records that an instance must end, because one of its turns has deleted it."""
    deletion_confirmed: Callable[[Activation, int], None]
    """Ends an instance, because a majority has confirmed its deletion."""
    activate_to_fold: Callable[[ActorAddress, int], None]
    """Activates an actor if its host must replay its expired history events."""
    expedite: Callable[[ActorAddress, int], None]
    """Starts an actor's waiting plain messages, because durable work for it follows."""
    unsubscribed: Callable[[ActorAddress, int], None]
    """Drops an instance's waiting plain messages, because its last subscription has ended."""
    activated: Callable[[ActorDefinition, int], None]
    """Starts the timers and subscriptions of an actor that has just been activated."""
    standing_changed: Callable[[], None]
    """Retries the calls that wait for this node's copy to be good enough."""
    projection_changed: Callable[[EntryKey], None]
    """Tells the SQL views that an entry of a projection has changed."""
    is_job_running: Callable[[EntryKey], bool]
    """Returns whether the job with this key of its call is running."""
    running_jobs: Callable[[], list[str]]
    """Returns the ids of the jobs that any node is running."""

"""Planted bugs of workflows and topics, which the checkers of workflows must catch."""

from collections.abc import Sequence
from dataclasses import replace

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.effects.route_runner import RouteRunner
from crdtmesh.runtime.effects.workflow_runner import WorkflowRunner
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallerId, CallFailure
from crdtmesh.runtime.model.objects import Peer, Turn
from crdtmesh.runtime.routing.peer_requests import Done, PeerRequests, Received, Request, Response
from crdtmesh.runtime.topics.channels import Channels
from crdtmesh.runtime.topics.subscribers import Subscribers, Topic
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.workflow import Route
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, FlowPlan, RunPlan


def begin_flows_before_the_commit(patch: Patch) -> None:
    """Violates: a turn's effects start only after the turn is durable."""

    def hold(self: Replies, turn: Turn, type_url: str, payload: bytes) -> None:
        if turn.workflow is None:
            original(self, turn, type_url, payload)
        else:
            self.reply(turn, type_url, payload)

    original = Replies.hold
    patch.setattr(Replies, "hold", hold)


def broadcast_before_the_effects(patch: Patch) -> None:
    """Violates: side effects come first, then the broadcast, then a pipe or a forward."""

    def run(self: WorkflowRunner, turn: Turn, now_ns: int) -> None:
        assert turn.workflow is not None
        if turn.workflow.broadcast is not None:
            self._publish(turn.workflow.broadcast, turn, now_ns)
            turn.workflow = turn.workflow._replace(broadcast=None)
        original(self, turn, now_ns)

    original = WorkflowRunner._run
    patch.setattr(WorkflowRunner, "_run", run)


def deny_what_ran_before_a_failed_route(patch: Patch) -> None:
    """Violates: a call whose first turn ran is not reported as not applied if its pipe or forward fails."""

    def failed(self: RouteRunner, failure: CallFailure) -> None:
        if (route := self._end(failure.id, None)) is not None:
            self._replies.fail_with(route.turn, failure)

    patch.setattr(RouteRunner, "failed", failed)


def execute_a_declined_request_at_its_sender(patch: Patch) -> None:
    """Violates: a request is answered by the peer that it names, or it fails."""

    def ask(self: PeerRequests, peer: str, request: Request, done: Done | None = None, timeout_ms: int = 0) -> None:
        def responded(response: Response) -> None:
            is_declined = response.failure is not None and response.failure.code is ErrorCode.DRAINING
            if is_declined and request.kind in self.handlers:
                actor = request.actor or ActorAddress("", peer)
                received = Received(Peer(peer), request.payload, actor, request.type_url, request.extra)
                response = self.handlers[request.kind](received)
            if done is not None:
                done(response)

        original(self, peer, request, responded, timeout_ms)

    original = PeerRequests.ask
    patch.setattr(PeerRequests, "ask", ask)


def forget_how_far_a_route_has_come(patch: Patch) -> None:
    """Violates: a cycle of forwarded calls ends at the hop limit."""

    def route(self: RouteRunner, turn: Turn, route: Route, now_ns: int) -> None:
        extra = turn.extra
        turn.extra = None if extra is None else extra._replace(hops=0)
        original(self, turn, route, now_ns)

    original = RouteRunner.start
    patch.setattr(RouteRunner, "start", route)


def forget_all_listeners_when_one_goes(patch: Patch) -> None:
    """Violates: a subscription continues when another subscriber leaves."""

    def remove(self: Subscribers, subscriber: CallerId) -> bool:
        topic = self._topic_of.get(subscriber)
        if topic is not None:
            self._here[topic] = {subscriber: None}
        return original(self, subscriber)

    original = Subscribers.remove
    patch.setattr(Subscribers, "remove", remove)


def publish_to_clients_of_this_node_only(patch: Patch) -> None:
    """Violates: a topic's subscribers receive the broadcasts of every node."""

    def nodes(self: Subscribers, topic: Topic) -> tuple[str, ...]:
        del self, topic
        return ()

    patch.setattr(Subscribers, "nodes", nodes)


def let_instances_be_deaf(patch: Patch) -> None:
    """Violates: an instance of a template listens from its first activation on."""

    def activated(self: Channels, definition: ActorDefinition, now_ns: int) -> None:
        del self, definition, now_ns

    patch.setattr(Channels, "activated", activated)


def flows_all_the_time(plan: RunPlan) -> RunPlan:
    """Biases a run to workflow clients that hardly pause, with little other load."""
    flows = FlowPlan(clients=4, think_ns_mean=50 * MILLISECOND_NS, rings=0.01, subscribers=3, instances=2)
    workload = replace(plan.workload, clients=1, padding=0, levels=0.0, overload_clients=0)
    return replace(plan, flows=flows, workload=workload, state=None, hostile=None, hostless=min(1, plan.hostless))


def flows_and_crashes(plan: RunPlan) -> RunPlan:
    """Biases a run to busy workflow clients, slow disks and frequent crashes."""
    plan = flows_all_the_time(plan)
    faults = replace(plan.faults, crashes=20, down_ns_max=SECOND_NS, disk_losses=0.0)
    disk = replace(plan.disk, slow=0.2, slow_ns_max=2 * SECOND_NS)
    return replace(plan, faults=faults, disk=disk)


def flows_and_orderly_stops(plan: RunPlan) -> RunPlan:
    """Biases a run to busy workflow clients, and nodes that stop in an orderly way during partial partitions."""
    return replace(flows_all_the_time(plan), faults=FaultPlan(orderly_stops=6))


def flows_to_full_mailboxes(plan: RunPlan) -> RunPlan:
    """Biases a run to busy workflow clients, with actors that accept one call at a time."""
    return replace(flows_all_the_time(plan), mailbox_max=1, window_max=1)


PLANTED: Sequence[Planted] = (
    Planted(begin_flows_before_the_commit, flows_and_crashes),
    Planted(broadcast_before_the_effects, flows_all_the_time),
    Planted(deny_what_ran_before_a_failed_route, flows_to_full_mailboxes),
    Planted(execute_a_declined_request_at_its_sender, flows_and_orderly_stops, first=3),
    Planted(forget_all_listeners_when_one_goes, flows_all_the_time),
    Planted(forget_how_far_a_route_has_come, flows_all_the_time, first=3),
    Planted(let_instances_be_deaf, flows_all_the_time),
    Planted(publish_to_clients_of_this_node_only, flows_all_the_time),
)
"""The bugs of this module."""

"""Names what blocks a host's pods, from Kubernetes' own conditions and Events. Pure."""

from collections.abc import Sequence
from typing import Final

from crdtmesh.controller import claims, names
from crdtmesh.controller.names import Json
from crdtmesh.controller.observation import condition_of
from crdtmesh.controller.scaling import Pod

# A pod that starts normally has warnings too: its volume is still being attached, or its first probes fail.
SLOW_START_S: Final = 30.0

_STARTING: Final = ("ContainerCreating", "PodInitializing")


def latest_warning(subject: Json, warnings: Sequence[Json]) -> str:
    """Returns the newest of these Events that is about this object, or an empty string."""
    own = [each for each in warnings if each["involvedObject"].get("uid") == subject["metadata"]["uid"]]
    if not own:
        return ""
    latest = max(own, key=lambda each: each.get("lastTimestamp") or each["metadata"]["creationTimestamp"])
    return f"{latest.get('reason')}: {latest.get('message')}"


def claim_problem(claim: Json, template: Json, warnings: Sequence[Json]) -> str:
    """Returns why a claim gets no volume, or an empty string if it has one or may be about to get one."""
    if claims.is_bound(claim):
        return ""
    name, namespace = claim["metadata"]["name"], claim["metadata"]["namespace"]
    actual, wanted = claims.requested(claim), claims.requested(template)
    remedy = f"kubectl delete pvc {name} -n {namespace}"
    # Kubernetes writes the default class into a claim that names none, so that is no difference.
    if actual.size_bytes != wanted.size_bytes or wanted.class_name not in ("", actual.class_name):
        return f"the volume claim {name} has an earlier spec.storage and holds no data; replace it by {remedy}"
    if warning := latest_warning(claim, warnings):
        return f"the volume claim {name} is not bound: {warning}. If you change spec.storage, also run {remedy}"
    return ""


def pod_problem(pod: Json, state: Pod, warnings: Sequence[Json]) -> str:
    """Returns why a pod is not ready, or an empty string if it is ready, stopping or merely starting."""
    status, scheduled = pod.get("status", {}), condition_of(pod, "PodScheduled")
    is_slow = not state.is_ready and state.steady_s >= SLOW_START_S
    # A new pod is unschedulable for a moment while its volume is provisioned.
    if scheduled.get("status") == "False" and (is_slow or "unbound immediate" not in scheduled.get("message", "")):
        return f"pod {state.name} cannot be scheduled: {scheduled.get('message', '')}"
    for container in (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())):
        if problem := _container_problem(container):
            return f"container {container['name']} of pod {state.name} (image {container.get('image')}): {problem}"
    if not is_slow or state.is_terminating:
        return ""
    if state.node is not None and state.node.warnings and not state.is_node_ready:
        return f"the node of pod {state.name} is not ready: {'; '.join(state.node.warnings)}"
    cause = latest_warning(pod, warnings) or status.get("message")
    return f"pod {state.name} is not ready: {cause}" if cause else ""


def missing_actors(host: str, pods: Sequence[Pod]) -> str:
    """Names the ready pods whose actors a rollout waits for, or returns an empty string."""
    waiting = sorted(pod.name for pod in pods if pod.is_ready and pod.lacks_actors and not pod.is_terminating)
    if not waiting:
        return ""
    return (
        f"waiting for {', '.join(waiting)} to serve actors again. Check the application's log; if this release has no "
        f"actors, run kubectl annotate actorhost {host} {names.GROUP}/{names.ALLOW_NO_ACTORS}=true"
    )


def _container_problem(container: Json) -> str:
    waiting = container.get("state", {}).get("waiting", {})
    reason = waiting.get("reason")
    if not reason or reason in _STARTING:
        return ""
    ended = container.get("lastState", {}).get("terminated")
    if reason == "CrashLoopBackOff" and ended:
        return f"{reason} after {ended.get('reason', 'Error')} with exit code {ended.get('exitCode')}"
    return f"{reason}: {waiting['message']}" if waiting.get("message") else str(reason)

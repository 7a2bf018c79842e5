"""Reads the state of pods from their Kubernetes objects. Pure."""

import datetime as dt

from crdtmesh.controller import names
from crdtmesh.controller.names import Json
from crdtmesh.controller.scaling import NodeReport, Pod


def time_in(text: str) -> dt.datetime:
    """Parses a timestamp of the Kubernetes API."""
    return dt.datetime.fromisoformat(text)


def is_deleted(found: Json) -> bool:
    """Returns True if the object's deletion has begun."""
    return "deletionTimestamp" in found["metadata"]


def is_observed(stateful_set: Json) -> bool:
    """Returns True if the status of a StatefulSet refers to its latest spec."""
    return bool(stateful_set.get("status", {}).get("observedGeneration") == stateful_set["metadata"]["generation"])


def node_status(pod: Json) -> Json:
    """Returns the status of the container that runs the node: the sidecar, or the only container."""
    status = pod.get("status", {})
    containers = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
    by_name = {container["name"]: container for container in containers}
    found: Json = by_name.get(names.NODE_CONTAINER) or by_name.get(names.APPLICATION_CONTAINER, {})
    return found


def pod_state(pod: Json, stateful_set: Json | None, report: NodeReport | None, *, now: dt.datetime) -> Pod:
    """Converts a Kubernetes pod to the `Pod` that scaling decisions use."""
    metadata, ready = pod["metadata"], condition_of(pod, "Ready")
    is_ready = ready.get("status") == "True"
    since = time_in(ready.get("lastTransitionTime") or metadata["creationTimestamp"])
    is_outdated = False
    if stateful_set is not None and is_observed(stateful_set):
        is_outdated = metadata["labels"].get("controller-revision-hash") != stateful_set["status"].get("updateRevision")
    return Pod(
        name=metadata["name"],
        is_ready=is_ready,
        is_node_ready=bool(node_status(pod).get("ready")) and (is_ready or not _are_containers_ready(pod)),
        is_terminating=is_deleted(pod),
        is_outdated=is_outdated,
        steady_s=(now - since).total_seconds(),
        node=report,
    )


def _are_containers_ready(pod: Json) -> bool:
    """Returns whether all containers are reported as ready.

    If the pod is nevertheless not ready, the report is stale: its machine has failed, and no kubelet updates it.
    """
    status = pod.get("status", {})
    containers = (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ()))
    return all(container.get("ready") for container in containers)


def condition_of(pod: Json, kind: str) -> Json:
    """Returns a condition of a pod, which is empty if the pod does not have it."""
    return next((each for each in pod.get("status", {}).get("conditions", ()) if each["type"] == kind), {})

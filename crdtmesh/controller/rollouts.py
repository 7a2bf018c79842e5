"""Remembers which pods serve actors, so that a rollout stops at a release that serves none. Pure.

A pod is ready as soon as its containers run, even if its application hangs before it registers its actors. No timeout
can tell such an application from one that is only a client. Its predecessor can: a pod must serve actors if an earlier
pod of the same name did. The controller stores these names before it deletes a pod, and `scaling` waits for them.
"""

from collections.abc import Collection, Sequence

from crdtmesh.controller.scaling import HostSize, Pod, wanted_pods


def expected_to_serve(hosts: Sequence[HostSize], pods: Sequence[Pod], stored: Collection[str]) -> frozenset[str]:
    """Returns the pods that must serve actors. A pod is dropped when it is scaled away, or its host allows none."""
    serving = {pod.name for pod in pods if pod.has_actors}
    guarded = wanted_pods([host for host in hosts if not host.allows_no_actors])
    return frozenset(serving.union(stored).intersection(guarded))

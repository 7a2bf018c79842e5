"""Releases the features of a new version that wait for a pod which was scaled away. Pure.

A pod that is scaled away stays a member, because it may return on its volume. If it last ran an older version, the new
version's features wait for it, and no rollout ever reaches it. The controller therefore *recalls* it: the StatefulSet
grows until the pod runs the current image on its volume, the node leaves, and the StatefulSet shrinks again.

`members remove` would be quicker, but it strands the member's rights of bounded counters and its jobs. It is used only
if the pod and its volume are gone. Like `scaling.decide`, `decide` is level-triggered, and its plan is stored first.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from crdtmesh.controller.names import split_pod_name
from crdtmesh.controller.scaling import Action, HostSize, Mesh, Step, wanted_pods


class UpgradePlan(NamedTuple):
    """The pods that were scaled away and hold an upgrade back.

    Attributes:
        awaited: for each such pod, the version whose features wait. Stored for the time when no node runs.
        recalled: the pods that run only in order to leave. They are no longer awaited once their nodes have started.
    """

    awaited: Mapping[str, str] = frozendict()
    recalled: frozenset[str] = frozenset()

    def after_leave(self, pod: str) -> UpgradePlan:
        """Returns the plan after a pod's node was asked to leave. It finishes that even if its pod is stopped."""
        return self._replace(recalled=self.recalled - {pod})


class Upgrade(NamedTuple):
    """The result of `decide`. `waiting` is a message for the resources' status, and empty if nothing waits."""

    plan: UpgradePlan
    step: Step | None
    waiting: str


def decide(hosts: Sequence[HostSize], mesh: Mesh, volumes: Collection[str], plan: UpgradePlan) -> Upgrade:
    """Returns the next state of an upgrade; see `scaling.decide` for the arguments."""
    wanted = set(wanted_pods(hosts))
    reports = [report for name in sorted(wanted) if mesh.is_settled(name) and (report := mesh.report(name))]
    older = {name: version for report in reports for name, version in report.awaited.items()}
    # `scaling` deals with the voters. While no node responds, the stored names are reported but not acted on.
    known = older if reports else plan.awaited
    awaited = {name: known[name] for name in sorted(known.keys() - wanted - mesh.listed)}
    if not wanted:
        return Upgrade(UpgradePlan(awaited), None, _waiting(awaited, (), "scale a host up"))

    # A node that does not start cannot leave. It is given up once nothing waits for it, as after `members remove`.
    recalled = {name for name in plan.recalled - wanted if name in awaited or not mesh.is_lost(name)}
    absent = [name for name in awaited if name in older and name not in mesh.pods and split_pod_name(name)[0]]
    recalled.update(name for name in absent if _has_current_image(split_pod_name(name)[0], hosts, mesh, older))
    recalled.intersection_update(volumes)
    if gone := [name for name in absent if name not in volumes]:
        step: Step | None = Step(Action.REMOVE, gone[0], "an upgrade waits for it, and its pod and its volume are gone")
    else:
        step = _leave(recalled, awaited, mesh) if reports else None
    # Until the rollout has ended, it is too early to blame a host's image.
    is_rolled_out = all(_is_up_to_date(name, mesh) for name in wanted)
    handled = {*recalled, *gone, *mesh.pods} if is_rolled_out else awaited.keys()
    waiting = _waiting(awaited, handled, "give its host a pod with a current node image")
    if recalled and not waiting:
        waiting = f"waiting for {', '.join(sorted(recalled))} to leave after the upgrade"
    return Upgrade(UpgradePlan(awaited, frozenset(recalled)), step, waiting)


def _has_current_image(name: str, hosts: Sequence[HostSize], mesh: Mesh, older: Collection[str]) -> bool:
    """Returns True if a new pod of a host would run a node for which no feature waits.

    An image's name does not tell its version, so the host's other pods are the evidence.
    """
    host = next((host for host in hosts if host.name == name), None)
    if host is None:
        return True  # the volumes of a deleted host are run with the default image
    siblings = wanted_pods([host])
    if host.is_frozen or any(sibling in older for sibling in siblings):
        return False
    return host.has_default_image or any(_is_up_to_date(sibling, mesh) for sibling in siblings)


def _is_up_to_date(name: str, mesh: Mesh) -> bool:
    return mesh.is_settled(name) and not mesh.pods[name].is_outdated


def _leave(recalled: Collection[str], awaited: Collection[str], mesh: Mesh) -> Step | None:
    """Returns the step for the highest ordinal, because a StatefulSet shrinks from its end."""
    name = max(recalled, key=lambda name: (split_pod_name(name)[1], name), default="")
    if name in awaited or not mesh.is_settled(name) or mesh.is_isolated(name) or not mesh.can_spare(name):
        return None
    return Step(Action.LEAVE, name, "it was started only to be upgraded")


def _waiting(awaited: Mapping[str, str], handled: Collection[str], remedy: str) -> str:
    """Names the features and the pods that they wait for. `remedy` is added if a pod needs an operator."""
    if not awaited:
        return ""
    versions = " and ".join(sorted(set(awaited.values())))
    message = f"the features of version {versions} wait for {', '.join(awaited)}, scaled away on an older version"
    if stuck := [name for name in awaited if name not in handled]:
        message += f"; to upgrade {', '.join(stuck)}, {remedy}"
    return message

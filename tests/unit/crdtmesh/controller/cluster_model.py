"""A model of StatefulSets, kubelets and the voter list, which the controller's decisions drive."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace

from crdtmesh.controller import rollouts, scaling, upgrades
from crdtmesh.controller.names import pod_name, split_pod_name
from crdtmesh.controller.scaling import Action, Decision, HostSize, NodeReport, Pod, VoterPlan, decide
from crdtmesh.controller.upgrades import UpgradePlan


@dataclass
class ModelPod:
    template: int
    age: int = 0  # in ticks of a second; the node starts at age 2
    votes: bool = False
    expected_nodes: int = 0
    is_terminating: bool = False
    is_leaving: bool = False


class Cluster:
    """Checks at every tick that a majority is available, unless the voter list is too short to spare a node.

    Attributes:
        actorless: the templates whose application serves no actors.
        annotated: the hosts that allow that.
        own_images: for each host that names its node image, whether that image is older.
        older: the members that features wait for, until they start with a current image.
    """

    def __init__(self, seed: int = 0, **wanted: int) -> None:
        self.random = random.Random(seed)
        self.wanted = wanted
        self.frozen: set[str] = set()
        self.broken: set[str] = set()
        self.replicas: dict[str, int] = {}
        self.pods: dict[str, ModelPod] = {}
        self.volumes: set[str] = set()
        self.listed: set[str] = set()
        self.plan = VoterPlan()
        self.template = 0
        self.steps: list[tuple[Action, str]] = []
        self.crash_rate = 0.0
        self.checks_majority = False
        self.actorless: set[int] = set()
        self.annotated: set[str] = set()
        self.serving: frozenset[str] = frozenset()
        self.own_images: dict[str, bool] = {}
        self.older: set[str] = set()
        self.upgrade = UpgradePlan()

    def up(self) -> set[str]:
        return {name for name, pod in self.pods.items() if pod.age >= 2 and not pod.is_terminating} - self.broken

    def decide(self) -> Decision:
        up, pods = self.up(), []
        for name, pod in self.pods.items():
            report = NodeReport(
                voters=frozenset(self.listed),
                missing=frozenset(self.listed - up),
                votes=pod.votes,
                expected_nodes=pod.expected_nodes,
                is_ready=not pod.is_leaving,
                uptime_s=pod.age - 2,
                hosts=int(pod.template not in self.actorless),
                awaited=dict.fromkeys(self.older, "9.0.0"),
            )
            state = Pod(
                name=name,
                is_ready=name in up,
                is_node_ready=name in up,
                is_terminating=pod.is_terminating,
                is_outdated=pod.template != self.template,
                steady_s=pod.age - 2,
                node=report if name in up else None,
            )
            pods.append(state)
        sizes = [
            HostSize(
                name,
                self.wanted.get(name, 0),
                self.replicas.get(name, 0),
                name in self.frozen,
                allows_no_actors=name in self.annotated,
                has_default_image=name not in self.own_images,
            )
            for name in {**self.wanted, **self.replicas}
        ]
        self.serving = rollouts.expected_to_serve(sizes, pods, self.serving)
        pods = [replace(pod, must_serve_actors=pod.name in self.serving) for pod in pods]
        decision = decide(sizes, pods, self.volumes, self.plan)
        upgrade = upgrades.decide(sizes, scaling.Mesh(pods, decision.plan), self.volumes, self.upgrade)
        self.upgrade = upgrade.plan
        return decision._replace(
            replicas=scaling.covering(decision.replicas, upgrade.plan.recalled),
            step=decision.step or upgrade.step,
            waiting=decision.waiting or upgrade.waiting,
        )

    def tick(self) -> Decision:
        decision = self.decide()
        self.plan = decision.plan
        if self.random.random() >= self.crash_rate:  # otherwise the controller is killed after its first write
            self.replicas.update(decision.replicas)
            if decision.step is not None and self.random.random() >= self.crash_rate:
                self.take(*decision.step[:2])
        self.run_pods()
        if self.checks_majority:
            self.check()
        return decision

    def take(self, action: Action, name: str) -> None:
        self.steps.append((action, name))
        if action is Action.RESTART:
            self.pods[name].is_terminating = True
        elif action is Action.LEAVE:
            assert not any(self.pods[each].is_leaving for each in self.listed & self.up()), "two voters leave at once"
            self.pods[name].is_leaving = True
            self.upgrade = self.upgrade.after_leave(name)
        else:
            assert name not in self.up()
            assert 2 * len(self.listed & self.up()) >= len(self.listed), "this removal would have to be forced"
            self.older.discard(name)
            self.listed.discard(name)

    def run_pods(self) -> None:
        for name, pod in list(self.pods.items()):
            host, ordinal = split_pod_name(name)
            pod.is_terminating |= ordinal >= self.replicas[host]
            pod.age += 1
            if pod.age == 2:
                pod.votes, pod.expected_nodes = name in self.plan.voters, self.plan.expected_nodes(name)
            if name in self.up() and not self.own_images.get(host):
                self.older.discard(name)
            if self.random.random() < 0.5:
                continue
            if pod.is_terminating:
                del self.pods[name]
            elif pod.is_leaving:  # the node leaves and exits, and the kubelet starts it again
                self.listed.discard(name)
                pod.is_leaving, pod.age = False, 0
            elif name in self.up() and pod.votes:
                self.listed.add(name)
            elif name in self.up() and self.listed > {name}:
                self.listed.discard(name)
        for host, count in self.replicas.items():
            for name in (pod_name(host, ordinal) for ordinal in range(count)):
                self.pods.setdefault(name, ModelPod(self.template))
                self.volumes.add(name)

    def check(self) -> None:
        assert self.listed
        if len(self.listed) >= 3:
            assert 2 * len(self.listed & self.up()) > len(self.listed), (self.listed, self.up())
        for name in self.listed:
            host, ordinal = split_pod_name(name)
            # A pod may start with a plan that is replaced a moment later; its host must then grow again.
            assert ordinal < self.replicas[host] or ordinal < self.decide().replicas[host], f"{name} is scaled away"

    def settle(self, ticks: int = 1_000) -> Cluster:
        wanted = {pod_name(host, ordinal) for host, count in self.wanted.items() for ordinal in range(count)}
        for _ in range(ticks):
            decision = self.tick()
            is_quiet = not decision.waiting and decision.step is None and wanted == self.up() == self.pods.keys()
            if is_quiet and all(
                pod.age > 2 + scaling.SETTLE_S and pod.template == self.template for pod in self.pods.values()
            ):
                self.steps, self.taken = [], self.steps
                self.checks_majority = bool(wanted)
                return self
        raise AssertionError(f"not settled: {decision}")

    def run(self, ticks: int) -> Decision:
        self.checks_majority = False
        return [self.tick() for _ in range(ticks)][-1]

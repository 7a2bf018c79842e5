"""Translates resources to Kubernetes objects. Pure: the controller and `crdtmesh controller render` share it."""

import base64
import hashlib
import json
from collections.abc import Collection, Mapping

from crdtmesh.controller import names
from crdtmesh.controller.names import Json
from crdtmesh.controller.pods import pod_template
from crdtmesh.controller.resources import ActorHost, Autoscaler, KeyReference
from crdtmesh.controller.scaling import VoterPlan
from crdtmesh.controller.upgrades import UpgradePlan


def content_hash(value: object) -> str:
    """Returns a short hash of a JSON value."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


def store_hash(variables: Mapping[str, bytes]) -> str:
    """Returns a hash of the store settings. It does not reveal the password, because the storage key salts it."""
    return content_hash({name: value.hex() for name, value in variables.items()})


def namespace(system: str) -> Json:
    """Returns a system's namespace."""
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": system, "labels": names.labels(system)}}


def system_objects(system: str) -> list[Json]:
    """Returns the objects that all hosts of a system share, except Secrets and the voter plan."""
    pods = names.labels(system)
    discovery = {
        "clusterIP": "None",
        "publishNotReadyAddresses": True,  # nodes look for each other before they are ready
        "selector": pods,
        "ports": [{"name": "gossip", "port": names.GOSSIP_PORT, "protocol": "TCP"}],
    }
    # One budget covers all hosts. With a budget for each host, two voters could be evicted at the same time.
    budget = {"maxUnavailable": 1, "selector": {"matchLabels": pods}}
    return [
        _object("v1", "ServiceAccount", names.service_account(system), system),
        _object("v1", "Service", names.discovery_service(system), system, spec=discovery),
        _object("policy/v1", "PodDisruptionBudget", system, system, spec=budget),
    ]


def remote_service(system: str) -> Json:
    """Returns the Service at which other systems call this one."""
    ports = [{"name": "proxy-grpc", "port": names.GRPC_PORT, "protocol": "TCP"}]
    spec = {"selector": names.labels(system), "ports": ports}
    return _object("v1", "Service", names.remote_service(system), system, spec=spec)


def host_objects(
    host: ActorHost,
    replicas: int,
    *,
    node_image: str,
    store: str,
    remote: str = "",
    database_ca: KeyReference | None = None,
    is_managed: bool = True,
) -> list[Json]:
    """Returns a host's StatefulSet, then its Service and, if it has one, its autoscaler.

    Args:
        replicas: the size of the StatefulSet, which lags behind that of the host while voters are retired.
        node_image: used unless the host names its own.
        store: the result of `store_hash`.
        remote: the nodes' setting of that name.
        database_ca: that of the system.
        is_managed: False if no controller runs. Kubernetes then replaces the pods and scales the StatefulSet itself.

    Raises:
        Rejected: see `pod_template`.
    """
    claim: Json = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": host.storage_size}}}
    if host.storage_class:
        claim["storageClassName"] = host.storage_class
    pods = names.labels(host.system, host.name)
    stateful_set = {
        "replicas": replicas,
        "serviceName": names.discovery_service(host.system),
        "podManagementPolicy": "Parallel",
        # The controller replaces pods itself, because rolling updates of two hosts could stop two voters at once.
        "updateStrategy": {"type": "OnDelete" if is_managed else "RollingUpdate"},
        "selector": {"matchLabels": pods},
        "template": pod_template(host, node_image=node_image, store_hash=store, remote=remote, database_ca=database_ca),
        "volumeClaimTemplates": [{"metadata": {"name": names.DATA_VOLUME}, "spec": claim}],
    }
    found = [
        _object("apps/v1", "StatefulSet", host.name, host.system, host.name, spec=stateful_set),
        _object("v1", "Service", host.name, host.system, host.name, spec={"selector": pods, "ports": _ports(host)}),
    ]
    if host.autoscaler is not None:
        version, kind = (names.API_VERSION, names.SCALE_KIND) if is_managed else ("apps/v1", "StatefulSet")
        spec = _autoscaler(host.autoscaler, {"apiVersion": version, "kind": kind, "name": host.name})
        found.append(_object("autoscaling/v2", "HorizontalPodAutoscaler", host.name, host.system, host.name, spec=spec))
    return found


def host_scale(host: ActorHost, asked: int, current: int) -> Json:
    """Returns the object through which an autoscaler sets a host's replicas.

    An autoscaler can scale only an object in its own namespace, and an `ActorHost` is cluster-wide. The controller
    copies `spec.replicas` in both directions. `status.synchronized` is the value that both last had.

    Args:
        asked: `spec.replicas` of the resource, even if it is outside the autoscaler's bounds.
        current: the size of the host's StatefulSet.
    """
    status = {"replicas": current, "selector": names.selector(host.system, host.name), "synchronized": asked}
    spec = {"replicas": asked}
    return _object(names.API_VERSION, names.SCALE_KIND, host.name, host.system, host.name, spec=spec, status=status)


def autoscaled_replicas(scale: Json | None) -> int | None:
    """Returns the replicas that an autoscaler has set in a `host_scale` object, or None if it has changed nothing."""
    replicas: int | None = (scale or {}).get("spec", {}).get("replicas")
    return None if replicas == (scale or {}).get("status", {}).get("synchronized") else replicas


def voters_config(
    system: str, plan: VoterPlan, serving: Collection[str] = (), upgrade: UpgradePlan | None = None
) -> Json:
    """Returns the ConfigMap that stores a voter plan (which pods vote), and what else a later pass must know.

    Args:
        serving: the pods that must serve actors.
    """
    data = {"voters": " ".join(plan.voters), "sole": plan.sole, "retiring": plan.retiring}
    upgrade = upgrade or UpgradePlan()
    awaited = [f"{name}={version}" for name, version in upgrade.awaited.items()]
    for key, words in (("serving", serving), ("awaited", awaited), ("recalled", upgrade.recalled)):
        if words:
            data[key] = " ".join(sorted(words))
    return _object("v1", "ConfigMap", names.voters_config(system), system, data=data)


def plan_in(config_map: Json | None) -> VoterPlan:
    """Returns the voter plan that `voters_config` stored, or an empty plan."""
    data = (config_map or {}).get("data", {})
    return VoterPlan(tuple(data.get("voters", "").split()), data.get("sole", ""), data.get("retiring", ""))


def serving_in(config_map: Json | None) -> list[str]:
    """Returns the pods that must serve actors, as `voters_config` stored them."""
    return _words(config_map, "serving")


def upgrade_in(config_map: Json | None) -> UpgradePlan:
    """Returns the plan of an upgrade that `voters_config` stored."""
    pairs = (word.rpartition("=") for word in _words(config_map, "awaited"))
    return UpgradePlan({name: version for name, _, version in pairs if name}, frozenset(_words(config_map, "recalled")))


def _words(config_map: Json | None, key: str) -> list[str]:
    return str((config_map or {}).get("data", {}).get(key, "")).split()


def secret(name: str, system: str, files: Mapping[str, bytes], host: str = "") -> Json:
    """Returns a Secret with these entries."""
    data = {key: base64.b64encode(value).decode() for key, value in sorted(files.items())}
    return _object("v1", "Secret", name, system, host, data=data)


def files_in(found: Json | None) -> dict[str, bytes]:
    """Returns the entries of a Secret, or none if there is no Secret."""
    return {key: base64.b64decode(value) for key, value in ((found or {}).get("data") or {}).items()}


def _object(version: str, kind: str, name: str, system: str, host: str = "", **content: Json) -> Json:
    metadata = {"name": name, "namespace": system, "labels": names.labels(system, host)}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **content}


def _ports(host: ActorHost) -> list[Json]:
    found = [
        {"name": "proxy-grpc", "port": names.GRPC_PORT, "protocol": "TCP"},
        {"name": "proxy-http", "port": host.http_port, "protocol": "TCP"},
    ]
    for port in host.container.get("ports", ()):
        number, protocol = port["containerPort"], port["protocol"]
        found.append({"name": port.get("name") or f"{protocol.lower()}-{number}", "port": number, "protocol": protocol})
    return found


def _autoscaler(autoscaler: Autoscaler, target: Json) -> Json:
    targets: Json = {"cpu": {"type": "Utilization", "averageUtilization": autoscaler.cpu_percent}}
    if autoscaler.memory_mib:
        targets["memory"] = {"type": "AverageValue", "averageValue": f"{autoscaler.memory_mib}Mi"}
    return {
        "scaleTargetRef": target,
        "minReplicas": autoscaler.least,
        "maxReplicas": autoscaler.most,
        "metrics": [{"type": "Resource", "resource": {"name": key, "target": each}} for key, each in targets.items()],
        "behavior": {"scaleDown": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 60}]}},
    }

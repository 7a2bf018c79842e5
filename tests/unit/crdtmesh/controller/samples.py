"""Resources for the controller's tests."""

from __future__ import annotations


def resource(kind: str, name: str, spec: dict, annotations: dict | None = None) -> dict:
    metadata = {
        "name": name,
        "annotations": {f"spawn-eigr.io/{key}": value for key, value in (annotations or {}).items()},
    }
    return {"apiVersion": "spawn-eigr.io/v1", "kind": kind, "metadata": metadata, "spec": spec}


def host(container: dict | None = None, annotations: dict | None = None, name: str = "shop", **spec: object) -> dict:
    return resource(
        "ActorHost", name, {"host": {"image": "example.com/shop:1", **(container or {})}, **spec}, annotations
    )


def full_host() -> dict:
    container = {
        "sdk": "java",
        "ports": [{"name": "http", "containerPort": 8091}, {"containerPort": 8092}],
        "env": [
            {"name": "A", "value": "$(reboot); `id`"},
            {"name": "B", "valueFrom": {"secretKeyRef": {"name": "b", "key": "b"}}},
        ],
        "volumeMounts": [{"name": "settings", "mountPath": "/settings"}],
        "pullSecretsRef": "registry",
        "resources": {"requests": {"cpu": "1"}},
    }
    annotations = {
        "actor-system": "shops",
        "app-port": "8091",
        "sidecar-http-port": "9002",
        "sidecar-uds-enabled": "true",
    }
    return host(
        container,
        annotations,
        replicas=2,
        autoscaler={"min": 3, "max": 12, "averageMemoryUtilizationValue": 200},
        volumes=[{"name": "settings", "configMap": {"name": "settings"}}],
        topology={"nodeSelector": {"gpu": "false"}, "tolerations": [{"key": "a", "operator": "Exists"}]},
        storage={"size": "5Gi", "storageClassName": "fast"},
        node={"env": [{"name": "CRDTMESH_DRAIN_TIMEOUT_S", "value": "60"}]},
    )


def activator(expression: str = "0 6 * * ?", **sink: object) -> dict:
    sinks = [{"name": "s", "actor": "report", "action": "send", "binding": [{"name": "daily"}], **sink}]
    bindings = {"sources": [{"name": "daily", "expr": expression}], "sinks": sinks}
    return resource("Activator", "reports", {"activator": {"type": "Cron"}, "bindings": bindings})

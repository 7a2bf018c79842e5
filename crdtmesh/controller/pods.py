"""The pod template of an `ActorHost`. Pure.

The node is a native sidecar: an init container that keeps running. The kubelet starts it before the application and
sends it SIGTERM after the application has ended. It has no `preStop` hook, because the kubelet would run the hook
while the application still needs the node. The node hands its state over on SIGTERM instead.
"""

from pathlib import PurePosixPath
from typing import Final

from crdtmesh.controller import names
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.names import Json
from crdtmesh.controller.resources import ActorHost, KeyReference

# The user of the node's image. Applications run as the same user unless they name another.
USER_ID: Final = 10_001
# Long enough to hand a large backlog over to a voter.
GRACE_PERIOD_S: Final = 300

# No shell is involved, so no value of a resource is ever interpreted by one.
NODE_COMMAND: Final = ("tini", "--", "crdtmesh", "controller", "node")

_IDENTITY_VOLUME: Final = f"{names.VOLUME_PREFIX}identity"
_REMOTE_VOLUME: Final = f"{names.VOLUME_PREFIX}remote"
_REMOTE_FOLDER: Final = "/remote"
_DATABASE_CA_VOLUME: Final = f"{names.VOLUME_PREFIX}database-ca"
_DATABASE_CA: Final = PurePosixPath("/database-ca/ca.pem")
_SPAWN_SHARED_FOLDER: Final = str(PurePosixPath(names.PROTOS_PATH).parent)
_RESTRICTED: Final = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
_NODE_RESOURCES: Final = {"requests": {"cpu": "100m", "memory": "128Mi"}}
# An autoscaler computes utilization only if every container has a request.
_APPLICATION_RESOURCES: Final = {"requests": {"cpu": "100m"}}
# `crdtmesh controller node` derives these from the voter plan (which pods vote).
_DERIVED_VARIABLES: Final = ("CRDTMESH_VOTES", "CRDTMESH_EXPECTED_NODES")


def pod_template(
    host: ActorHost, *, node_image: str, store_hash: str, remote: str = "", database_ca: KeyReference | None = None
) -> Json:
    """Returns the template of a host's StatefulSet.

    Args:
        node_image: used unless the host names its own.
        store_hash: changes with the store settings, so that the pods are replaced when these change.
        remote: the nodes' setting of that name; empty if they call no other system.
        database_ca: mounted as a file, because a bundle such as Amazon's is too large for a variable.

    Raises:
        Rejected: the resource sets a label, or a variable of the node, that the controller must control.
    """
    shared = _shared_mounts(host)
    node = _node(host, host.node_image or node_image, shared)
    if remote:
        variables = [
            {"name": "CRDTMESH_REMOTE", "value": remote},
            {"name": "CRDTMESH_REMOTE_DIR", "value": _REMOTE_FOLDER},
        ]
        node["env"] = _extended(variables, node["env"], "spec.node.env")
        node["volumeMounts"].append({"name": _REMOTE_VOLUME, "mountPath": _REMOTE_FOLDER, "readOnly": True})
    if database_ca is not None:
        variables = [{"name": "PROXY_DATABASE_SSL_CA", "value": str(_DATABASE_CA)}]
        node["env"] = _extended(variables, node["env"], "spec.node.env")
        mount = {"name": _DATABASE_CA_VOLUME, "mountPath": str(_DATABASE_CA.parent), "readOnly": True}
        node["volumeMounts"].append(mount)
    if host.is_embedded:
        containers = {"containers": [_embedded(host, node)]}
    else:
        sidecar = {**node, "restartPolicy": "Always"}
        containers = {"initContainers": [sidecar], "containers": [_application(host, shared)]}
    identity = {"secretName": names.identity_secret(host.name), "defaultMode": 0o440}
    volumes = [
        {"name": _IDENTITY_VOLUME, "secret": identity},
        *({"name": mount["name"], "emptyDir": {}} for mount in shared if mount["name"].startswith(names.VOLUME_PREFIX)),
        *host.pod.get("volumes", ()),
        *([] if database_ca is None else [_database_ca_volume(database_ca)]),
    ]
    if remote:
        # Optional, because the pods of a rejected host may outlive the Secret.
        credentials = {"secretName": names.remote_secret(host.system), "defaultMode": 0o440, "optional": True}
        volumes.append({"name": _REMOTE_VOLUME, "secret": credentials})
    spread = {
        "maxSkew": 1,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": {"matchLabels": names.labels(host.system)},
    }
    # A service account that the host names decides itself whether its token is mounted.
    own_account = {"serviceAccountName": names.service_account(host.system), "automountServiceAccountToken": False}
    return {
        "metadata": _metadata(host, store_hash),
        "spec": {
            **({} if "serviceAccountName" in host.pod else own_account),
            "enableServiceLinks": False,
            "terminationGracePeriodSeconds": GRACE_PERIOD_S,
            "securityContext": {
                "runAsNonRoot": True,
                "runAsUser": USER_ID,
                "fsGroup": USER_ID,
                "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": {"type": "RuntimeDefault"},
                **host.pod_security,
            },
            "topologySpreadConstraints": [spread],
            **host.pod,
            **containers,
            "volumes": volumes,
        },
    }


def _database_ca_volume(source: KeyReference) -> Json:
    items = [{"key": source.key, "path": _DATABASE_CA.name}]
    if source.kind == "Secret":
        return {"name": _DATABASE_CA_VOLUME, "secret": {"secretName": source.name, "items": items}}
    return {"name": _DATABASE_CA_VOLUME, "configMap": {"name": source.name, "items": items}}


def _metadata(host: ActorHost, store_hash: str) -> Json:
    selectors = names.labels(host.system, host.name)
    if taken := sorted(selectors.keys() & host.pod_labels.keys()):
        raise Rejected(f"spec.pod.labels: the label {taken[0]} is set by the controller")
    return {
        # `app` and `actor-system` are the labels of Spawn's pods, which users' own selectors may name.
        "labels": {**selectors, "app": host.name, "actor-system": host.system, **host.pod_labels},
        "annotations": {
            "kubectl.kubernetes.io/default-container": names.APPLICATION_CONTAINER,
            **host.pod_annotations,
            f"{names.GROUP}/store-hash": store_hash,
        },
    }


def _shared_mounts(host: ActorHost) -> list[Json]:
    """Returns the mounts of the folders that both containers use, for `.proto` files and for the Unix socket."""
    own = host.container.get("volumeMounts", ())
    found: dict[str, Json] = {}
    for purpose, path in (("protos", host.protos_path), ("socket", host.socket_path)):
        if path:
            folder = str(PurePosixPath(path).parent)
            given = [mount for mount in own if mount["mountPath"].rstrip("/") in (path, folder)]
            # A volume hides what the image has at its path. Only Spawn's own folder is shared as a whole.
            if purpose == "protos" and folder != _SPAWN_SHARED_FOLDER:
                folder = path
            for mount in given or [{"name": f"{names.VOLUME_PREFIX}{purpose}", "mountPath": folder}]:
                found.setdefault(mount["mountPath"], mount)
    return list(found.values())


def _node(host: ActorHost, image: str, shared: list[Json]) -> Json:
    def probe(path: str, **timing: int) -> Json:
        return {"httpGet": {"path": path, "port": host.http_port, "scheme": "HTTPS"}, **timing}

    return {
        "name": names.NODE_CONTAINER,
        "image": image,
        "command": list(NODE_COMMAND),
        "env": _extended(_node_variables(host), host.node.get("env", []), "spec.node.env"),
        "envFrom": [{"secretRef": {"name": names.store_secret(host.system)}}],
        "ports": [
            {"name": "proxy-grpc", "containerPort": names.GRPC_PORT, "protocol": "TCP"},
            {"name": "proxy-http", "containerPort": host.http_port, "protocol": "TCP"},
            {"name": "gossip-tcp", "containerPort": names.GOSSIP_PORT, "protocol": "TCP"},
            {"name": "gossip-udp", "containerPort": names.GOSSIP_PORT, "protocol": "UDP"},
            {"name": "peer-links", "containerPort": names.LINK_PORT, "protocol": "TCP"},
        ],
        # Ten minutes, because a large state takes long to load.
        "startupProbe": probe("/health/live", periodSeconds=2, timeoutSeconds=2, failureThreshold=300),
        "livenessProbe": probe("/health/live", periodSeconds=20, timeoutSeconds=10),
        "readinessProbe": probe("/health/ready", periodSeconds=5, timeoutSeconds=5),
        "resources": host.node.get("resources") or _NODE_RESOURCES,
        "securityContext": _RESTRICTED,
        "volumeMounts": [
            {"name": names.DATA_VOLUME, "mountPath": "/data"},
            {"name": _IDENTITY_VOLUME, "mountPath": "/identity", "readOnly": True},
            *shared,
        ],
    }


def _node_variables(host: ActorHost) -> list[Json]:
    def from_pod(name: str, path: str) -> Json:
        return {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}

    def from_plan(name: str, key: str) -> Json:
        # Read at each start of the container. A change of the plan therefore replaces no pod by itself.
        return {"name": name, "valueFrom": {"configMapKeyRef": {"name": names.voters_config(host.system), "key": key}}}

    values = {
        "CRDTMESH_CLUSTER": host.system,
        "CRDTMESH_DATA_DIR": "/data/node",
        "CRDTMESH_IDENTITY_DIR": "/identity",
        "CRDTMESH_CERTIFICATE": "/identity/$(CRDTMESH_NAME).pem",
        "CRDTMESH_INSECURE": "false",
        "CRDTMESH_API_LOOPBACK": "true",
        "CRDTMESH_DISCOVERY": "dns",
        "CRDTMESH_JOIN": f"{names.discovery_service(host.system)}:{names.GOSSIP_PORT}",
        "CRDTMESH_GRPC_PORT": str(names.GRPC_PORT),
        "CRDTMESH_HTTP_PORT": str(host.http_port),
        "SPAWN_PROXY_LOGGER_LEVEL": host.log_level,
        **_shared_variables(host),
    }
    return [
        from_pod("CRDTMESH_NAME", "metadata.name"),
        from_pod("CRDTMESH_BIND", "status.podIP"),
        from_pod("CRDTMESH_API_BIND", "status.podIP"),
        from_plan(names.VOTERS_VARIABLE, "voters"),
        from_plan(names.SOLE_VOTER_VARIABLE, "sole"),
        *({"name": name, "value": value} for name, value in values.items()),
    ]


def _shared_variables(host: ActorHost) -> dict[str, str]:
    """Returns the variables of Spawn's protocol that both the node and the application read."""
    socket = {"PROXY_UDS_ENABLED": "true", "PROXY_UDS_ADDRESS": host.socket_path} if host.socket_path else {}
    return {
        "PROXY_ACTOR_SYSTEM_NAME": host.system,
        "PROXY_GRPC_INCLUDE_PROTOS_PATH": host.protos_path,
        "USER_FUNCTION_PORT": str(host.application_port),
        **socket,
    }


def _extended(variables: list[Json], given: list[Json], path: str) -> list[Json]:
    taken = {*(variable["name"] for variable in variables), *_DERIVED_VARIABLES}
    for variable in given:
        if variable["name"] in taken:
            raise Rejected(f"{path}: the node's variable {variable['name']} is set by the controller")
    return [*variables, *given]


def _application(host: ActorHost, shared: list[Json]) -> Json:
    defaults = {
        "CRDTMESH_ENDPOINT": f"127.0.0.1:{names.GRPC_PORT}",
        "PROXY_HTTP_HOST": "127.0.0.1",
        "PROXY_HTTP_PORT": str(host.http_port),
        **_shared_variables(host),
    }
    given = host.container.get("env", [])
    overridden = {variable["name"] for variable in given}
    return {
        "name": names.APPLICATION_CONTAINER,
        "resources": _APPLICATION_RESOURCES,
        **host.container,
        "env": [
            *({"name": name, "value": value} for name, value in defaults.items() if name not in overridden),
            *given,
        ],
        "securityContext": {**_RESTRICTED, **host.container.get("securityContext", {})},
        "volumeMounts": _with_mounts(shared, host),
    }


def _embedded(host: ActorHost, node: Json) -> Json:
    """Returns the only container of a host whose image runs the node and the actors."""
    given = host.container
    return {
        **node,
        **given,
        "name": names.APPLICATION_CONTAINER,
        "env": _extended(node["env"], given.get("env", []), "spec.host.env"),
        "envFrom": [*given.get("envFrom", ()), *node["envFrom"]],
        "ports": [*node["ports"], *given.get("ports", ())],
        "securityContext": {**_RESTRICTED, **given.get("securityContext", {})},
        "volumeMounts": _with_mounts(node["volumeMounts"], host),
    }


def _with_mounts(mounts: list[Json], host: ActorHost) -> list[Json]:
    return [*mounts, *(mount for mount in host.container.get("volumeMounts", ()) if mount not in mounts)]

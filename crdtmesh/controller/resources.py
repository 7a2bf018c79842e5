"""Reads `ActorSystem` and `ActorHost` resources into checked values.

A field of Spawn that has no meaning here is *ignored* and reported, so that existing resources keep working. A field
is rejected if ignoring it would be unsafe, such as an access control list, or if it is unknown. Parts in Kubernetes'
own formats, such as volumes and probes, are passed through: the API server checks them in a dry run.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final, NamedTuple

from crdtmesh.config.sources import SPAWN_LOG_LEVELS, SPAWN_SOCKET
from crdtmesh.controller import names
from crdtmesh.controller.fields import UNSUPPORTED, Fields, Rejected, dns_label, object_name
from crdtmesh.controller.names import Json
from crdtmesh.controller.remotes import OptIn, read_opt_in

# A mesh has at most 257 nodes.
REPLICAS_MAX: Final = 257
AUTOSCALER_MAX_DEFAULT: Final = 10

# A StatefulSet's name and an 11-character revision suffix must fit in a label of 63 characters.
_HOST_NAME_MAX: Final = 52

_PATH: Final = re.compile(r"(/[A-Za-z0-9_][A-Za-z0-9_.-]*){2,}")
_SPAWN_PROXY_IMAGE: Final = re.compile(r"(.*/)?eigr/spawn-proxy([:@].*)?")
_STORE_TYPES: Final = {
    "native": "native",
    "postgres": "postgres",
    "postgresql": "postgres",
    "mariadb": "mariadb",
    "mysql": "mariadb",
}

_STORE: Final = ("type", "credentialsSecretRef", "pool", "ssl", "ssl_verify", "ssl_ca", "encrypted")
_KEY_REFERENCES: Final = {"configMapKeyRef": "ConfigMap", "secretKeyRef": "Secret"}
_HOST_SPEC: Final = (
    *("host", "replicas", "autoscaler", "topology", "affinity", "volumes", "terminationGracePeriodSeconds"),
    *("node", "pod", "storage"),
)
_POD: Final = ("labels", "annotations", "serviceAccountName", "securityContext")
# An empty volume at one of these paths would hide the programs of the node or of a typical application.
_PROGRAM_FOLDERS: Final = re.compile(r"/(app|bin|etc|lib|opt|opt/crdtmesh|usr|usr/(bin|lib|local))")
_CONTAINER_SECTIONS: Final = ("resources", "securityContext", "readinessProbe", "livenessProbe", "startupProbe")
_HOST: Final = (
    *("image", "imagePullPolicy", "command", "args", "ports", "env", "envFrom", "volumeMounts", *_CONTAINER_SECTIONS),
    *("sdk", "embedded", "pullSecretsRef", "pullSecretRef", "taskActors", "configuration", "affinity"),
)
_ANNOTATIONS: Final = (
    *("actor-system", "app-port", "sidecar-image-tag", "sidecar-http-port", "sidecar-logger-level"),
    *("sidecar-uds-enabled", "sidecar-uds-socket-path", "grpc-include-protos-path", names.ALLOW_NO_ACTORS),
)


class KeyReference(NamedTuple):
    """One entry of a Secret or ConfigMap in a system's namespace."""

    kind: str
    name: str
    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ActorSystem:
    """One mesh. Its objects are in the namespace of the same name.

    Attributes:
        store: `native`, `postgres` or `mariadb`.
        credentials: name of the Secret with the database's credentials; empty for `native`.
        database_ca: the CA of the database's certificate; None for those of the node's image.
        is_encrypted: whether a native store gets a storage key. A database always gets one.
        opt_in: the systems with which it exchanges calls.
        ignored: one message for each field that has no effect.
    """

    name: str
    store: str = "native"
    credentials: str = ""
    uses_ssl: bool = False
    verifies_ssl: bool = False
    database_ca: KeyReference | None = None
    is_encrypted: bool = False
    opt_in: OptIn = field(default_factory=OptIn)
    ignored: tuple[str, ...] = ()


class Autoscaler(NamedTuple):
    """Bounds and targets of a HorizontalPodAutoscaler. `memory_mib` is 0 if memory is not a target."""

    least: int
    most: int
    cpu_percent: int
    memory_mib: int


class Reference(NamedTuple):
    """A Secret or ConfigMap that a host's pods use, and the field that names it."""

    kind: str
    name: str
    path: str
    is_optional: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ActorHost:
    """An application, with a node in each of its pods.

    Attributes:
        container: the application's container, as far as the resource describes it.
        is_embedded: whether the application's image runs the node itself, so that the pod has no sidecar.
        replicas: the number of pods: 0, or within the bounds of the autoscaler if there is one.
        allows_no_actors: whether a rollout may replace pods that serve actors by pods that serve none.
        node_image: empty for the controller's default.
        node: `env` and `resources` of the node's container.
        pod: fields of the pod's spec, such as `volumes` and `affinity`.
        pod_labels, pod_annotations, pod_security: added to the pod's metadata and to its security context.
        socket_path: of the Unix socket that the application uses; empty for none.
        ignored: one message for each field that has no effect.
    """

    name: str
    system: str
    container: Json
    is_embedded: bool = False
    replicas: int = 1
    autoscaler: Autoscaler | None = None
    allows_no_actors: bool = False
    node_image: str = ""
    node: Json = field(default_factory=dict)
    pod: Json = field(default_factory=dict)
    pod_labels: Json = field(default_factory=dict)
    pod_annotations: Json = field(default_factory=dict)
    pod_security: Json = field(default_factory=dict)
    storage_size: str = "1Gi"
    storage_class: str = ""
    http_port: int = names.HTTP_PORT
    application_port: int = names.APPLICATION_PORT
    log_level: str = "info"
    socket_path: str = ""
    protos_path: str = names.PROTOS_PATH
    references: tuple[Reference, ...] = ()
    ignored: tuple[str, ...] = ()


def system_name(name: str, path: str) -> str:
    """Returns the name of a system, which is also that of its namespace.

    Raises:
        Rejected: the name cannot be used for a namespace.
    """
    if name.startswith("kube-"):
        raise Rejected(f"{path}: Kubernetes reserves namespaces that begin with kube-, got {name!r:.80}")
    return dns_label(name, path, length_max=names.SYSTEM_NAME_MAX)


def annotated_system(resource: Json) -> str:
    """Returns the system that an `ActorHost` names, unchecked."""
    return own_annotations(resource).text("actor-system", names.DEFAULT_SYSTEM)


def read_system(resource: Json) -> ActorSystem:
    """Reads an `ActorSystem`.

    Raises:
        Rejected: names the first field that cannot be used.
    """
    name = system_name(Fields(resource.get("metadata"), "metadata").text("name"), "metadata.name")
    spec = Fields(resource.get("spec"), "spec", ("cluster", "statestore", "externalInvocation"))
    cluster = spec.section("cluster", ("kind", "cookie", "features"))
    ignored = [
        f"{cluster.path}.{key} (nodes always use their own TLS links)" for key in cluster.values if key != "features"
    ]
    if "features" in cluster:
        ignored.append(f"{cluster.path}.features (except enabled of nats or multiCluster, which connects systems)")
    if "externalConnectorRef" in spec.section("externalInvocation"):
        ignored.append(
            "spec.externalInvocation.externalConnectorRef (no broker is used; for other clusters, set remotes)"
        )
    store = spec.section("statestore", _STORE)
    kind = _STORE_TYPES.get(store.text("type", "native").lower())
    if kind is None:
        raise Rejected(
            f"{store.path}.type: expected Native, Postgres or MariaDB, got {store.text('type')!r:.64}", UNSUPPORTED
        )
    if "pool" in store:
        ignored.append(f"{store.path}.pool (each node has one connection)")
    credentials = ""
    if kind != "native":
        credentials = object_name(store.text("credentialsSecretRef"), f"{store.path}.credentialsSecretRef")
    elif "credentialsSecretRef" in store:
        ignored.append(f"{store.path}.credentialsSecretRef (a native store has no credentials)")
    if kind == "native" and "ssl_ca" in store:
        ignored.append(f"{store.path}.ssl_ca (a native store has no connection)")
    if kind != "native" and store.flag("ssl_verify") and not store.flag("ssl"):
        raise Rejected(f"{store.path}.ssl_verify: verifying the database's certificate needs ssl: true")
    return ActorSystem(
        name=name,
        store=kind,
        credentials=credentials,
        uses_ssl=store.flag("ssl"),
        verifies_ssl=store.flag("ssl_verify"),
        database_ca=None if kind == "native" else _database_ca(store),
        is_encrypted=store.flag("encrypted"),
        opt_in=read_opt_in(name, spec),
        ignored=(*ignored, *_ignored_namespace(resource, name)),
    )


def _database_ca(store: Fields) -> KeyReference | None:
    if "ssl_ca" not in store:
        return None
    source = store.section("ssl_ca", tuple(_KEY_REFERENCES))
    if len(source.values) != 1:
        raise Rejected(f"{source.path}: expected either configMapKeyRef or secretKeyRef, with name and key")
    if not store.flag("ssl"):
        raise Rejected(f"{source.path}: a CA needs ssl: true")
    (field_name,) = source.values
    entry = source.section(field_name, ("name", "key"))
    name = object_name(entry.text("name"), f"{entry.path}.name")
    return KeyReference(_KEY_REFERENCES[field_name], name, entry.text("key"))


def read_host(resource: Json) -> ActorHost:
    """Reads an `ActorHost`.

    Raises:
        Rejected: names the first field that cannot be used.
    """
    name = Fields(resource.get("metadata"), "metadata").text("name")
    notes = own_annotations(resource)
    system = system_name(annotated_system(resource), f"{notes.path}/actor-system")
    if dns_label(name, "metadata.name", length_max=_HOST_NAME_MAX) == names.discovery_service(system):
        raise Rejected(f"metadata.name: {name} is the name of the system's own Service")
    spec = Fields(resource.get("spec"), "spec", _HOST_SPEC)
    host, node = spec.section("host", _HOST), spec.section("node", ("env", "resources"))
    if "configuration" in host:
        raise Rejected(
            f"{host.path}.configuration: Spawn's access control lists and authentication flows are not supported, and "
            "are not ignored because they restrict access. Clients outside the pod always need the system's token",
            UNSUPPORTED,
        )
    storage = spec.section("storage", ("size", "storageClassName"))
    pod = spec.section("pod", _POD)
    security = pod.section("securityContext", ("runAsUser", "fsGroup"))
    http_port = _http_port(notes)
    autoscaler = _autoscaler(spec)
    replicas = spec.integer("replicas", 1, 0, REPLICAS_MAX)
    if autoscaler is not None and replicas:  # as in Kubernetes, zero replicas switch the autoscaler off
        replicas = min(max(replicas, autoscaler.least), autoscaler.most)
    image = notes.text("sidecar-image-tag", "")
    has_socket = notes.flag("sidecar-uds-enabled")
    return ActorHost(
        name=name,
        system=system,
        container=_container(spec, host, http_port),
        is_embedded=host.flag("embedded"),
        replicas=replicas,
        autoscaler=autoscaler,
        allows_no_actors=notes.flag(names.ALLOW_NO_ACTORS),
        node_image="" if _SPAWN_PROXY_IMAGE.fullmatch(image) else image,
        node={"env": _variables(node), "resources": node.section("resources").values},
        pod=_pod(spec, host),
        pod_labels=_strings(pod.section("labels")),
        pod_annotations=_strings(pod.section("annotations")),
        pod_security={key: security.integer(key, 0, 1, (1 << 31) - 1) for key in security.values},
        storage_size=storage.text("size", "1Gi"),
        storage_class=storage.text("storageClassName", ""),
        http_port=http_port,
        application_port=notes.integer("app-port", names.APPLICATION_PORT, 1, 65_535),
        log_level=_log_level(notes),
        socket_path=_path(notes, "sidecar-uds-socket-path", SPAWN_SOCKET, is_file=True) if has_socket else "",
        protos_path=_path(notes, "grpc-include-protos-path", names.PROTOS_PATH),
        references=_checked_references(spec, host, node, system),
        ignored=(*_ignored(notes, host), *_ignored_namespace(resource, system)),
    )


def own_annotations(resource: Json) -> Fields:
    """Returns the annotations of a resource that have the prefix `spawn-eigr.io/`, without the prefix."""
    given = Fields(resource.get("metadata"), "metadata").section("annotations").values
    prefix = f"{names.GROUP}/"
    own = {key.removeprefix(prefix): value for key, value in given.items() if key.startswith(prefix)}
    return Fields(own, f"annotation {names.GROUP}", separator="/")


def _ignored(notes: Fields, host: Fields) -> Iterator[str]:
    if _SPAWN_PROXY_IMAGE.fullmatch(notes.text("sidecar-image-tag", "")):
        yield f"annotation {names.GROUP}/sidecar-image-tag (it names Spawn's proxy; the default node image is used)"
    for key in sorted(notes.values.keys() - set(_ANNOTATIONS)):
        yield f"annotation {names.GROUP}/{key}"
    if "taskActors" in host:
        yield f"{host.path}.taskActors (task actors run in the host's own pods)"


def _ignored_namespace(resource: Json, system: str) -> Iterator[str]:
    """Reports the namespace in a file of Spawn 1. Only `render` sees it, because the API server drops the field."""
    given = Fields(resource.get("metadata"), "metadata").values.get("namespace")
    if given and given != system:
        yield (
            f"metadata.namespace (pods and Services are in {system}, not in {given!r:.64}; "
            "move the Secrets and ConfigMaps that they use)"
        )


def _http_port(notes: Fields) -> int:
    port = notes.integer("sidecar-http-port", names.HTTP_PORT, 1_024, 65_535)
    if port in (names.GOSSIP_PORT, names.LINK_PORT, names.GRPC_PORT):
        raise Rejected(f"{notes.path}/sidecar-http-port: the node uses port {port} for another purpose")
    return port


def _log_level(notes: Fields) -> str:
    given = notes.text("sidecar-logger-level", "info").lower()
    level = SPAWN_LOG_LEVELS.get(given, given)
    if level not in ("debug", "info", "warning", "error"):
        raise Rejected(f"{notes.path}/sidecar-logger-level: expected debug, info, warning or error, got {given!r:.64}")
    return level


def _path(notes: Fields, key: str, default: str, *, is_file: bool = False) -> str:
    """Returns the path of a folder that becomes a volume of the pod's containers, or of a file in such a folder."""
    path = notes.text(key, default).rstrip("/")
    if not _PATH.fullmatch(path) or len(path) > 100 or PurePosixPath(path).parts[1] in ("data", "identity"):
        raise Rejected(
            f"{notes.path}/{key}: expected an absolute path such as {default}, outside /data and /identity, "
            f"got {path!r:.64}"
        )
    folder = str(PurePosixPath(path).parent) if is_file else path
    if _PROGRAM_FOLDERS.fullmatch(folder):
        raise Rejected(f"{notes.path}/{key}: a volume at {folder} would hide the image's files; use another folder")
    return path


def _strings(fields: Fields) -> dict[str, str]:
    return {key: fields.text(key, "") for key in fields.values}


def _autoscaler(spec: Fields) -> Autoscaler | None:
    if "autoscaler" not in spec:
        return None
    fields = spec.section(
        "autoscaler", ("min", "max", "averageCpuUtilizationPercentage", "averageMemoryUtilizationValue")
    )
    least = fields.integer("min", 1, 1, REPLICAS_MAX)
    return Autoscaler(
        least,
        fields.integer("max", max(least, AUTOSCALER_MAX_DEFAULT), least, REPLICAS_MAX),
        fields.integer("averageCpuUtilizationPercentage", 700, 1, 100_000),  # Spawn's default
        fields.integer("averageMemoryUtilizationValue", 0, 1, 1 << 24),
    )


def _variables(container: Fields) -> list[Json]:
    """Returns a container's variables. Of two with the same name the later one wins, as in Kubernetes."""
    return list({item.text("name"): item.values for item in container.sections("env")}.values())


def _container(spec: Fields, host: Fields, http_port: int) -> Json:
    volumes = {volume.text("name") for volume in spec.sections("volumes")}
    for mount in host.sections("volumeMounts"):
        mount.text("mountPath")
        if mount.text("name") not in volumes:
            raise Rejected(f"{mount.path}.name: spec.volumes has no volume {mount.text('name')!r:.64}")
    ports = []
    for port in host.sections("ports", ("name", "containerPort", "protocol")):
        number = port.integer("containerPort", 0, 1, 65_535)
        if not number:
            raise Rejected(f"{port.path}.containerPort: this field is required")
        if number in (http_port, names.GOSSIP_PORT, names.LINK_PORT, names.GRPC_PORT):
            raise Rejected(f"{port.path}.containerPort: the node in the same pod uses port {number}")
        ports.append({**port.values, "containerPort": number, "protocol": port.text("protocol", "TCP")})
    found = {
        "image": host.text("image"),
        "imagePullPolicy": host.text("imagePullPolicy", ""),
        "command": host.texts("command"),
        "args": host.texts("args"),
        "ports": ports,
        "env": _variables(host),
        **{key: [item.values for item in host.sections(key)] for key in ("envFrom", "volumeMounts")},
        **{key: host.section(key).values for key in _CONTAINER_SECTIONS},
    }
    if host.flag("embedded"):
        for key in ("command", "args", "readinessProbe", "livenessProbe", "startupProbe"):
            if found[key]:
                raise Rejected(f"{host.path}.{key}: with embedded: true the container runs the node", UNSUPPORTED)
    return {key: value for key, value in found.items() if value}


def _pod(spec: Fields, host: Fields) -> Json:
    topology = spec.section("topology", ("nodeSelector", "tolerations", "affinity"))
    for volume in spec.sections("volumes"):
        if volume.text("name").startswith(names.VOLUME_PREFIX):
            raise Rejected(f"{volume.path}.name: names that begin with {names.VOLUME_PREFIX} are the node's")
    pull_secret = host.text("pullSecretsRef", "") or host.text("pullSecretRef", "")
    affinities = (each.section("affinity").values for each in (topology, spec, host))  # Spawn 1 has it in `host`
    found = {
        "volumes": [volume.values for volume in spec.sections("volumes")],
        "nodeSelector": topology.section("nodeSelector").values,
        "tolerations": [item.values for item in topology.sections("tolerations")],
        "affinity": next(filter(None, affinities), None),
        "serviceAccountName": spec.section("pod").text("serviceAccountName", ""),
        "imagePullSecrets": [{"name": pull_secret}] if pull_secret else [],
        "terminationGracePeriodSeconds": spec.integer("terminationGracePeriodSeconds", 0, 10, 86_400),
    }
    return {key: value for key, value in found.items() if value}


def _checked_references(spec: Fields, host: Fields, node: Fields, system: str) -> tuple[Reference, ...]:
    found = tuple(_references(spec, host, node))
    for reference in found:
        if reference.kind == "Secret" and names.is_private_secret(reference.name, system):
            raise Rejected(
                f"{reference.path}: the Secret {reference.name} holds the system's keys; "
                f"applications may use {names.client_secret(system)}"
            )
    return found


def _references(spec: Fields, host: Fields, node: Fields) -> Iterator[Reference]:
    for key in ("pullSecretsRef", "pullSecretRef"):
        if name := host.text(key, ""):
            yield Reference("Secret", object_name(name, f"{host.path}.{key}"), f"{host.path}.{key}", is_optional=False)
    for variable in (*host.sections("env"), *node.sections("env")):
        yield from _named(variable.section("valueFrom"), "secretKeyRef", "configMapKeyRef")
    for source in host.sections("envFrom"):
        yield from _named(source, "secretRef", "configMapRef")
    for volume in spec.sections("volumes"):
        yield from _named(volume, "secret", "configMap", secret_key="secretName")  # noqa: S106 - a field's name
        for source in volume.section("projected").sections("sources"):
            yield from _named(source, "secret", "configMap")


def _named(parent: Fields, secret: str, config_map: str, *, secret_key: str = "name") -> Iterator[Reference]:  # noqa: S107
    for kind, key, name_key in (("Secret", secret, secret_key), ("ConfigMap", config_map, "name")):
        if key in parent:
            source = parent.section(key)
            path = f"{source.path}.{name_key}"
            yield Reference(kind, object_name(source.text(name_key), path), path, source.flag("optional"))

"""Names, labels and ports of the objects that the controller manages."""

from typing import Any, Final

Json = dict[str, Any]
"""A Kubernetes object, or a part of one."""

GROUP: Final = "spawn-eigr.io"
API_VERSION: Final = f"{GROUP}/v1"
DEFAULT_SYSTEM: Final = "spawn-system"

# The names of a system's own Services have a prefix of 7 characters.
SYSTEM_NAME_MAX: Final = 56

SCALE_KIND: Final = "ActorHostScale"

MANAGER: Final = "crdtmesh"
MANAGER_LABEL: Final = "app.kubernetes.io/managed-by"
SYSTEM_LABEL: Final = f"{GROUP}/actor-system"
HOST_LABEL: Final = f"{GROUP}/actor-host"
HASH_ANNOTATION: Final = f"{GROUP}/hash"
ALLOW_NO_ACTORS: Final = "allow-no-actors"  # an annotation of a host, after the group
FINALIZER: Final = f"{GROUP}/crdtmesh"

NODE_CONTAINER: Final = "sidecar"
APPLICATION_CONTAINER: Final = "actorhost"
VOLUME_PREFIX: Final = "crdtmesh-"
DATA_VOLUME: Final = f"{VOLUME_PREFIX}data"
PROTOS_PATH: Final = "/shared/protos"

GOSSIP_PORT: Final = 7946
LINK_PORT: Final = 7947
GRPC_PORT: Final = 9980
# Defaults of the ports that annotations can change.
HTTP_PORT: Final = 9001
APPLICATION_PORT: Final = 8090

# The variables by which a pod's node learns its part in the voter plan.
VOTERS_VARIABLE: Final = "POD_VOTER_NAMES"
SOLE_VOTER_VARIABLE: Final = "POD_SOLE_VOTER"


def labels(system: str, host: str = "") -> dict[str, str]:
    """Returns the labels of a system's objects, or of a host's. They also serve as selectors."""
    return {MANAGER_LABEL: MANAGER, SYSTEM_LABEL: system, **({HOST_LABEL: host} if host else {})}


def selector(system: str, host: str = "") -> str:
    """Returns `labels` in the syntax of `kubectl --selector`."""
    return ",".join(f"{key}={value}" for key, value in labels(system, host).items())


def pod_name(host: str, ordinal: int) -> str:
    """Returns the name of a pod, which is also the name of its node."""
    return f"{host}-{ordinal}"


def split_pod_name(name: str) -> tuple[str, int]:
    """Returns the host and the ordinal of a pod, or ("", -1) for a name of another form."""
    host, _, ordinal = name.rpartition("-")
    return (host, int(ordinal)) if host and ordinal.isascii() and ordinal.isdigit() else ("", -1)


def discovery_service(system: str) -> str:
    """Returns the name of the headless Service by which nodes find each other."""
    return f"system-{system}"


def remote_service(system: str) -> str:
    """Returns the name of the Service at which other systems reach the ready pods of all hosts."""
    return f"remote-{system}"


def service_account(system: str) -> str:
    """Returns the name of the pods' service account."""
    return f"{system}-sa"


def voters_config(system: str) -> str:
    """Returns the name of the ConfigMap that holds the voter plan (which pods vote)."""
    return f"{system}-voters"


def authority_secret(system: str) -> str:
    """Returns the name of the Secret with the authority's key. No pod mounts it."""
    return f"{system}-authority"


def client_secret(system: str) -> str:
    """Returns the name of the Secret with the credentials of clients outside the system's pods."""
    return f"{system}-client"


def metrics_secret(system: str) -> str:
    """Returns the name of the Secret with the credentials of Prometheus, which have the role `reader`."""
    return f"{system}-metrics-token"


def store_secret(system: str) -> str:
    """Returns the name of the Secret with the store settings and the storage key."""
    return f"{system}-store"


def remote_secret(system: str) -> str:
    """Returns the name of the Secret with which a system's nodes call other systems."""
    return f"{system}-remote-credentials"


def identity_secret(host: str) -> str:
    """Returns the name of the Secret with the certificates of a host's nodes."""
    return f"{host}-node-identity"


def is_private_secret(name: str, system: str) -> bool:
    """Returns True for the Secrets that an application's container must not read."""
    return name in (authority_secret(system), store_secret(system), remote_secret(system)) or name.endswith(
        identity_secret("")
    )

"""Applies a change of an `ActorHost`'s `storage` to its PersistentVolumeClaims.

Kubernetes does not let a StatefulSet's claim template change. So the existing claims grow first, and the StatefulSet is
then deleted without its pods, and created again. A claim never shrinks and never changes its class.
"""

from collections.abc import Iterable
from typing import NamedTuple

from crdtmesh.controller import names, quantities
from crdtmesh.controller.api import Api, ApiError
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.names import Json


class Storage(NamedTuple):
    """What a claim or a claim template requests. `class_name` is empty for the default class."""

    size_bytes: int
    class_name: str


def size_bytes(quantity: str) -> int:
    """Parses a Kubernetes quantity.

    Raises:
        Rejected: the text is not a quantity.
    """
    thousandths = quantities.thousandths(quantity)
    if thousandths is None:
        raise Rejected(f"spec.storage.size: expected a size such as 10Gi, got {quantity!r:.64}")
    return thousandths // 1000


def requested(claim: Json) -> Storage:
    """Returns what a claim or a claim template requests."""
    spec = claim["spec"]
    return Storage(size_bytes(spec["resources"]["requests"]["storage"]), spec.get("storageClassName") or "")


def template_of(stateful_set: Json) -> Json:
    """Returns the template of a host's data volumes."""
    template: Json = stateful_set["spec"]["volumeClaimTemplates"][0]
    return template


def has_changed(wanted: Json, live: Json) -> bool:
    """Returns whether two versions of a StatefulSet request different volumes."""
    return requested(template_of(wanted)) != requested(template_of(live))


def pod_of(claim: Json) -> str:
    """Returns the name of the pod that a claim belongs to."""
    return str(claim["metadata"]["name"]).removeprefix(f"{names.DATA_VOLUME}-")


def is_bound(claim: Json) -> bool:
    """Returns whether a claim has a volume. Otherwise it has never held data."""
    return bool(claim["spec"].get("volumeName"))


async def grow(api: Api, claims: Iterable[Json], size: str, *, is_dry_run: bool = False) -> None:
    """Requests this size for each bound claim that is smaller.

    Raises:
        Rejected: Kubernetes refuses, for example because the storage class does not allow expansion.
    """
    change = {"spec": {"resources": {"requests": {"storage": size}}}}
    for claim in claims:
        if is_bound(claim) and requested(claim).size_bytes < size_bytes(size):
            try:
                await api.patch(claim, change, is_dry_run=is_dry_run)
            except ApiError as error:
                if not error.is_refusal:
                    raise
                raise Rejected(f"spec.storage.size: the volume of {pod_of(claim)} cannot grow: {error}") from None

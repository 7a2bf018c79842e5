"""Applies a change of an `ActorHost`'s `storage` to its PersistentVolumeClaims.

Kubernetes does not let a StatefulSet's claim template change. So the existing claims grow first, and the StatefulSet is
then deleted without its pods, and created again. A claim never shrinks and never changes its class.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Final, NamedTuple

from crdtmesh.controller import names
from crdtmesh.controller.api import Api, ApiError
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.names import Json

_QUANTITY: Final = re.compile(r"(\+?(?:\d{1,30}\.?\d{0,30}|\.\d{1,30})(?:[eE][-+]?\d{1,2})?)([a-zA-Z]*)")
_FACTORS: Final = {
    "": Decimal(1),
    "m": Decimal("0.001"),
    **{prefix: Decimal(1000**power) for power, prefix in enumerate("kMGTPE", 1)},
    **{f"{prefix}i": Decimal(1024**power) for power, prefix in enumerate("KMGTPE", 1)},
}


class Storage(NamedTuple):
    """What a claim or a claim template requests. `class_name` is empty for the default class."""

    size_bytes: int
    class_name: str


def size_bytes(quantity: str) -> int:
    """Parses a Kubernetes quantity.

    Raises:
        Rejected: the text is not a quantity.
    """
    match = _QUANTITY.fullmatch(quantity)
    if match is None or match[2] not in _FACTORS:
        raise Rejected(f"spec.storage.size: expected a size such as 10Gi, got {quantity!r:.64}")
    number, unit = match.groups()
    return int(Decimal(number) * _FACTORS[unit])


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

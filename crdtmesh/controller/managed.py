"""Writes the objects that have the controller's label, and sets the finalizers of users' resources."""

from typing import Final

from crdtmesh.controller import names, quantities
from crdtmesh.controller.api import Api, ApiError
from crdtmesh.controller.fields import CONFLICT, Rejected
from crdtmesh.controller.names import Json
from crdtmesh.controller.objects import content_hash

# Fields that hold quantities. The server stores their canonical form: `500m` for 0.5, and `1Gi` for `1024Mi`.
_QUANTITY_FIELDS: Final = frozenset({"requests", "limits", "sizeLimit", "divisor", "averageValue"})


async def read(api: Api, kind: str, namespace: str, name: str) -> Json | None:
    """Returns a managed object, or None if it does not exist.

    Raises:
        Rejected: an object of this name exists and belongs to somebody else.
    """
    found = await api.get(kind, namespace, name)
    if found is not None and not _is_managed(found):
        raise Rejected(
            f"{kind} {namespace}/{name} exists and lacks the label {names.MANAGER_LABEL}={names.MANAGER}; "
            "delete it, or choose another name",
            CONFLICT,
        )
    return found


async def read_like(api: Api, wanted: Json) -> Json | None:
    """Returns the existing version of a wanted object; see `read`."""
    return await read(api, wanted["kind"], wanted["metadata"]["namespace"], wanted["metadata"]["name"])


async def write(api: Api, wanted: Json, live: Json | None, *, is_dry_run: bool = False) -> Json:
    """Creates or updates an object if it differs from `live`, and returns it as stored.

    Kinds whose new content is derived from the old are written only if they are still as in `live`. A pass must not
    replace an authority, a voter plan or an autoscaler's decision that it has not seen.
    """
    if is_current(wanted, live):
        assert live is not None
        return live
    metadata = {**wanted["metadata"], "annotations": {names.HASH_ANNOTATION: content_hash(wanted)}}
    if wanted["kind"] in ("Secret", "ConfigMap", names.SCALE_KIND):
        if live is None:
            return await api.create({**wanted, "metadata": metadata}, is_dry_run=is_dry_run)
        change: Json = {
            part: {**dict.fromkeys(live.get(part) or ()), **wanted[part]}  # null removes an entry
            for part in ("data", "spec", "status")
            if part in wanted
        }
        metadata["resourceVersion"] = live["metadata"]["resourceVersion"]
        return await api.patch(live, {"metadata": metadata, **change})
    return await api.apply({**wanted, "metadata": metadata}, is_dry_run=is_dry_run)


async def ensure(api: Api, wanted: Json) -> Json:
    """Reads an object and writes it if it differs; see `read` and `write`."""
    return await write(api, wanted, await read_like(api, wanted))


async def remove(api: Api, kind: str, namespace: str, name: str) -> None:
    """Deletes an object if it exists and is managed."""
    found = await api.get(kind, namespace, name)
    if found is not None and _is_managed(found):
        await api.delete(found)


async def set_finalizer(api: Api, resource: Json, *, is_set: bool) -> None:
    """Adds or removes the finalizer that keeps a resource until its pods are gone."""
    metadata = resource["metadata"]
    before = metadata.get("finalizers", [])
    if (names.FINALIZER in before) == is_set:
        return
    after = [*before, names.FINALIZER] if is_set else [each for each in before if each != names.FINALIZER]
    change = {"metadata": {"finalizers": after, "resourceVersion": metadata["resourceVersion"]}}
    try:
        resource.update(await api.patch(resource, change))
    except ApiError as error:
        if error.status != 404:
            raise


def is_current(wanted: Json, live: Json | None) -> bool:
    """Returns True if `live` was written from `wanted` and has not been edited since. Defaults may have been added."""
    if live is None or live["metadata"].get("annotations", {}).get(names.HASH_ANNOTATION) != content_hash(wanted):
        return False
    return all(_is_within(wanted[key], live.get(key)) for key in ("spec", "data") if key in wanted)


def _is_managed(found: Json) -> bool:
    return bool(found["metadata"].get("labels", {}).get(names.MANAGER_LABEL) == names.MANAGER)


def _is_within(wanted: object, live: object, *, is_quantity: bool = False) -> bool:
    if isinstance(wanted, dict) and isinstance(live, dict):
        return all(
            _is_within(value, live.get(key), is_quantity=is_quantity or key in _QUANTITY_FIELDS)
            for key, value in wanted.items()
        )
    if isinstance(wanted, list) and isinstance(live, list):
        return len(wanted) == len(live) and all(map(_is_within, wanted, live))
    if is_quantity and (amount := quantities.thousandths(wanted)) is not None:
        return amount == quantities.thousandths(live)
    return wanted == live or (live is None and not wanted)  # the server omits empty values

"""Reconciles what the hosts of a system share: the namespace, the Secrets, discovery and the disruption budget."""

from __future__ import annotations

import datetime as dt
from typing import Final, NamedTuple

from crdtmesh.controller import credentials, managed, names, objects
from crdtmesh.controller.api import Api
from crdtmesh.controller.credentials import Files
from crdtmesh.controller.fields import CONFLICT, MISSING_SECRET, Rejected
from crdtmesh.controller.observation import is_deleted
from crdtmesh.controller.resources import ActorSystem

# Spawn's operator reads credentials from its own namespace.
SPAWN_NAMESPACE: Final = "eigr-functions"


class Keys(NamedTuple):
    """The entries of a system's authority Secret and of its client Secret."""

    authority: Files
    client: Files


async def ensure_namespace(api: Api, system: str) -> None:
    """Creates the namespace unless it exists.

    Raises:
        Rejected: it is being deleted.
    """
    found = await api.get("Namespace", "", system)
    if found is None:
        await api.create(objects.namespace(system))
    elif is_deleted(found):
        raise Rejected(f"the namespace {system} is being deleted", CONFLICT)


async def ensure_keys(api: Api, system: str, *, has_data: bool, now: dt.datetime) -> Keys:
    """Creates or renews the authority and the client's token.

    Raises:
        Rejected: the authority is damaged, or it is missing although nodes have run with it.
    """
    name = names.authority_secret(system)
    live = await managed.read(api, "Secret", system, name)
    if live is None and has_data:
        raise _lost(system, name)
    authority = credentials.authority_files(system, objects.files_in(live), now=now)
    await managed.write(api, objects.secret(name, system, authority), live)
    live = await managed.read(api, "Secret", system, names.client_secret(system))
    client = credentials.client_files(authority, objects.files_in(live))
    await managed.write(api, objects.secret(names.client_secret(system), system, client), live)
    return Keys(authority, client)


async def ensure_store(api: Api, system: ActorSystem, *, has_data: bool) -> str:
    """Writes the store settings, and returns their hash.

    Raises:
        Rejected: the credentials are missing or unusable, or stored data would become unreadable.
    """
    name = names.store_secret(system.name)
    live = await managed.read(api, "Secret", system.name, name)
    if live is None and has_data:
        raise _lost(system.name, name)
    given = await _credentials(api, system) if system.credentials else {}
    variables = credentials.store_variables(system, given, objects.files_in(live), has_data=has_data)
    await managed.write(api, objects.secret(name, system.name, variables), live)
    return objects.store_hash(variables)


async def remove(api: Api, system: str) -> None:
    """Deletes a system's shared objects. The namespace, keys and voter plan stay, so its volumes can be used again."""
    for each in objects.system_objects(system):
        await managed.remove(api, each["kind"], system, each["metadata"]["name"])
    await managed.remove(api, "Secret", system, names.client_secret(system))


async def _credentials(api: Api, system: ActorSystem) -> Files:
    for namespace in (system.name, SPAWN_NAMESPACE):
        if (found := await api.get("Secret", namespace, system.credentials)) is not None:
            return objects.files_in(found)
    raise Rejected(
        f"spec.statestore.credentialsSecretRef: no Secret {system.credentials} in the namespace {system.name} "
        f"or {SPAWN_NAMESPACE}",
        MISSING_SECRET,
    )


def _lost(system: str, name: str) -> Rejected:
    return Rejected(
        f"Secret {system}/{name} is missing, and the system's volumes were used with it; restore it, or delete the "
        "hosts and their PersistentVolumeClaims to start without data",
        MISSING_SECRET,
    )

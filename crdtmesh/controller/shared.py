"""Reconciles what the hosts of a system share: the namespace, the Secrets, discovery and the disruption budget."""

import contextlib
import datetime as dt
from typing import Final

from crdtmesh.controller import credentials, managed, names, objects
from crdtmesh.controller.api import Api
from crdtmesh.controller.credentials import Files, Keys
from crdtmesh.controller.fields import CONFLICT, MISSING_CONFIG_MAP, MISSING_SECRET, Rejected
from crdtmesh.controller.observation import is_deleted
from crdtmesh.controller.remotes import Connections
from crdtmesh.controller.resources import ActorSystem, KeyReference

# Spawn's operator reads credentials from its own namespace.
SPAWN_NAMESPACE: Final = "eigr-functions"


async def ensure_namespace(api: Api, system: str, *, has_data: bool) -> None:
    """Creates the namespace unless it exists.

    Raises:
        Rejected: it is being deleted, or the system is new and the namespace has no label that admits it.
    """
    found = await api.get("Namespace", "", system)
    if found is None:
        await api.create(objects.namespace(system))
    elif is_deleted(found):
        raise Rejected(f"the namespace {system} is being deleted", CONFLICT)
    elif found["metadata"].get("labels", {}).get(names.SYSTEM_LABEL) != system and not has_data:
        is_new = await managed.read(api, "Secret", system, names.authority_secret(system)) is None
        if is_new:
            raise Rejected(
                f"the namespace {system} already exists, and the system's pods could read its Secrets; to allow that, "
                f"run kubectl label namespace {system} {names.SYSTEM_LABEL}={system}",
                CONFLICT,
            )


async def ensure_keys(api: Api, system: str, *, has_data: bool, now: dt.datetime) -> Keys:
    """Creates or renews the authority and the tokens.

    Raises:
        Rejected: the authority is damaged, or it is missing although nodes have run with it.
    """
    name = names.authority_secret(system)
    live = await managed.read(api, "Secret", system, name)
    if live is None and has_data:
        raise _lost(system, name)
    authority = credentials.authority_files(system, objects.files_in(live), now=now)
    await managed.write(api, objects.secret(name, system, authority), live)
    client = await _ensure_token(api, system, names.client_secret(system), authority)
    metrics = await _ensure_token(api, system, names.metrics_secret(system), authority)
    return Keys(authority, client, metrics)


async def _ensure_token(api: Api, system: str, name: str, authority: Files) -> Files:
    live = await managed.read(api, "Secret", system, name)
    files = credentials.client_files(authority, objects.files_in(live))
    await managed.write(api, objects.secret(name, system, files), live)
    return files


async def ensure_store(api: Api, system: ActorSystem, *, has_data: bool) -> str:
    """Writes the store settings, and returns their hash.

    Raises:
        Rejected: the credentials or the CA are missing or unusable, or stored data would become unreadable.
    """
    name = names.store_secret(system.name)
    live = await managed.read(api, "Secret", system.name, name)
    if live is None and has_data:
        raise _lost(system.name, name)
    if system.database_ca is not None:
        await _check_database_ca(api, system.name, system.database_ca)
    given = await _credentials(api, system) if system.credentials else {}
    variables = credentials.store_variables(system, given, objects.files_in(live), has_data=has_data)
    await managed.write(api, objects.secret(name, system.name, variables), live)
    return objects.store_hash(variables)


async def ensure_remotes(api: Api, system: str, connections: Connections, *, now: dt.datetime) -> None:
    """Writes the Service for other systems, and the credentials for calling them, or removes both if unused.

    Raises:
        Rejected: the Secret of a system in another cluster is missing or incomplete.
    """
    if not connections.setting:
        await _remove_remotes(api, system)
        return
    files: dict[str, bytes] = {}
    for partner in connections.partners:
        with contextlib.suppress(Rejected):  # the partner's own pass reports that its keys are damaged
            files |= await _partner_files(api, partner, system, now)
    for each in connections.outside:
        files |= credentials.outside_files(each, objects.files_in(await api.get("Secret", system, each.credentials)))
    await managed.ensure(api, objects.secret(names.remote_secret(system), system, files))
    await managed.ensure(api, objects.remote_service(system))


async def _partner_files(api: Api, partner: str, caller: str, now: dt.datetime) -> Files:
    """Returns the credentials for a partner, or none if its first pass has not created its keys yet."""
    authority = objects.files_in(await managed.read(api, "Secret", partner, names.authority_secret(partner)))
    client = objects.files_in(await managed.read(api, "Secret", partner, names.client_secret(partner)))
    if not authority or "token" not in client:
        return {}
    checked = credentials.authority_files(partner, authority, now=now)
    return credentials.partner_files(partner, Keys(checked, client, metrics={}), caller)


async def _remove_remotes(api: Api, system: str) -> None:
    await managed.remove(api, "Secret", system, names.remote_secret(system))
    service = await api.get("Service", system, names.remote_service(system))
    if service is not None and names.HOST_LABEL not in service["metadata"].get(
        "labels", {}
    ):  # a host may have the name
        await managed.remove(api, "Service", system, names.remote_service(system))


async def remove(api: Api, system: str) -> None:
    """Deletes a system's shared objects. The namespace, keys and voter plan stay, so its volumes can be used again."""
    for each in objects.system_objects(system):
        await managed.remove(api, each["kind"], system, each["metadata"]["name"])
    for name in (names.client_secret(system), names.metrics_secret(system)):
        await managed.remove(api, "Secret", system, name)
    await _remove_remotes(api, system)


async def _credentials(api: Api, system: ActorSystem) -> Files:
    for namespace in (system.name, SPAWN_NAMESPACE):
        if (found := await api.get("Secret", namespace, system.credentials)) is not None:
            return objects.files_in(found)
    raise Rejected(
        f"spec.statestore.credentialsSecretRef: no Secret {system.credentials} in the namespace {system.name} "
        f"or {SPAWN_NAMESPACE}",
        MISSING_SECRET,
    )


async def _check_database_ca(api: Api, system: str, source: KeyReference) -> None:
    """Rejects a CA that does not exist, because a new pod would wait for its volume forever."""
    found = await api.get(source.kind, system, source.name) or {}
    if not any(source.key in (found.get(part) or ()) for part in ("data", "binaryData")):
        raise Rejected(
            f"spec.statestore.ssl_ca: no {source.kind} {source.name} with the entry {source.key!r:.64} "
            f"in the namespace {system}",
            MISSING_SECRET if source.kind == "Secret" else MISSING_CONFIG_MAP,
        )


def _lost(system: str, name: str) -> Rejected:
    return Rejected(
        f"Secret {system}/{name} is missing, and the system's volumes were used with it; restore it, or delete the "
        "hosts and their PersistentVolumeClaims to start without data",
        MISSING_SECRET,
    )

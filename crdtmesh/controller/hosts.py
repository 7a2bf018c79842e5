"""Checks, writes and removes the objects of one `ActorHost`."""

import datetime as dt
from dataclasses import dataclass, field

from crdtmesh.controller import claims, credentials, managed, names, objects
from crdtmesh.controller.api import Api, ApiError
from crdtmesh.controller.credentials import Keys
from crdtmesh.controller.fields import MISSING_CONFIG_MAP, MISSING_SECRET, Rejected
from crdtmesh.controller.names import Json
from crdtmesh.controller.observation import is_deleted
from crdtmesh.controller.resources import REPLICAS_MAX, ActorHost, KeyReference, annotated_system, read_host
from crdtmesh.controller.scaling import HostSize


def system_of(resource: Json) -> str:
    """Returns the system that a host belongs to. Once it has pods, a changed annotation does not move it."""
    return resource.get("status", {}).get("system") or annotated_system(resource)


@dataclass(slots=True)
class Host:
    """The state of one `ActorHost` during one reconciliation pass.

    Attributes:
        resource: None if only its StatefulSet or its voters' volumes are left.
        scale: the object that its autoscaler changes, if there is one.
        claims: its PersistentVolumeClaims, by pod.
        spec: None if the resource is absent, deleted or rejected.
        rejection: why its pods are left alone.
    """

    name: str
    system: str
    resource: Json | None = None
    stateful_set: Json | None = None
    scale: Json | None = None
    claims: dict[str, Json] = field(default_factory=dict)
    has_pods: bool = False
    spec: ActorHost | None = None
    rejection: Rejected | None = None

    @property
    def is_wanted(self) -> bool:
        """Whether its resource exists and is not being deleted."""
        return self.resource is not None and not is_deleted(self.resource)

    @property
    def size(self) -> HostSize:
        """The host's wanted and current number of pods, as input for `scaling`."""
        current = 0 if self.stateful_set is None else self.stateful_set["spec"]["replicas"]
        if self.spec is not None:
            return HostSize(
                self.name,
                self.spec.replicas,
                current,
                allows_no_actors=self.spec.allows_no_actors,
                has_default_image=not (self.spec.node_image or self.spec.is_embedded),
            )
        wanted = current if self.is_wanted else 0
        return HostSize(self.name, wanted, current, is_frozen=self.is_wanted, has_default_image=False)


class HostWriter:
    """Writes the objects of a system's hosts.

    Args:
        node_image: the default image of nodes.
        store: hash of the system's store settings.
        remote: the nodes' setting of that name.
        database_ca: that of the system.
    """

    def __init__(self, api: Api, *, node_image: str, store: str, remote: str, database_ca: KeyReference | None) -> None:
        self._api = api
        self._node_image = node_image
        self._store = store
        self._remote = remote
        self._database_ca = database_ca

    async def admit(self, host: Host, *, replicas_max: int) -> None:
        """Sets a wanted host's `spec` if all of its objects can be written, and its `rejection` otherwise."""
        assert host.resource is not None
        try:
            spec = await self._autoscaled(host, host.resource)
            _check_system(spec, host.system, replicas_max)
            await self._check_references(spec)
            await self._check_objects(spec, host)
        except Rejected as rejection:
            host.rejection = rejection
        else:
            host.spec = spec

    async def write(self, host: Host, replicas: int, keys: Keys, *, now: dt.datetime) -> None:
        """Renews a host's certificates, and writes its objects with this number of pods unless it was rejected."""
        if host.stateful_set is None and host.spec is None and (host.is_wanted or not (replicas or host.has_pods)):
            return
        await self._write_identity(host, replicas, keys, now)
        if host.spec is not None:
            stateful_set, *others = self._objects(host.spec, replicas)
            for each in others:
                await managed.ensure(self._api, each)
            if host.spec.autoscaler is not None:
                assert host.resource is not None
                scale = objects.host_scale(host.spec, host.resource["spec"]["replicas"], replicas)
                await managed.write(self._api, scale, host.scale)
            else:
                for kind in ("HorizontalPodAutoscaler", names.SCALE_KIND):
                    await managed.remove(self._api, kind, host.system, host.name)
            await self._write_stateful_set(host, stateful_set, host.spec.storage_size)
        elif host.stateful_set is None:
            # The host is gone, but its volumes hold members. Run their nodes without an application until they leave.
            bare = ActorHost(name=host.name, system=host.system, container={}, is_embedded=True)
            host.stateful_set = await managed.ensure(self._api, self._objects(bare, replicas)[0])
        elif not host.is_wanted and replicas != host.size.current:
            host.stateful_set = await self._api.patch(host.stateful_set, {"spec": {"replicas": replicas}})

    async def _autoscaled(self, host: Host, resource: Json) -> ActorHost:
        """Reads a host, after copying a new decision of its autoscaler into the resource."""
        spec = read_host(resource)
        if spec.autoscaler is None:
            return spec
        host.scale = await managed.read(self._api, names.SCALE_KIND, host.system, host.name)
        if (replicas := objects.autoscaled_replicas(host.scale)) is None:
            return spec
        resource.update(await self._api.patch(resource, {"spec": {"replicas": replicas}}))
        return read_host(resource)

    async def _write_stateful_set(self, host: Host, wanted: Json, storage_size: str) -> None:
        live = host.stateful_set or await managed.read_like(self._api, wanted)
        if live is not None and claims.has_changed(wanted, live):
            await claims.grow(self._api, host.claims.values(), storage_size)
            await self._api.delete(live, keeps_dependents=True)
            host.stateful_set = None  # a later pass creates it again, and it adopts the running pods
        else:
            host.stateful_set = await managed.write(self._api, wanted, live)

    def _objects(self, spec: ActorHost, replicas: int) -> list[Json]:
        return objects.host_objects(
            spec,
            replicas,
            node_image=self._node_image,
            store=self._store,
            remote=self._remote,
            database_ca=self._database_ca,
        )

    async def _write_identity(self, host: Host, replicas: int, keys: Keys, now: dt.datetime) -> None:
        name = names.identity_secret(host.name)
        if host.spec is not None and host.spec.autoscaler is not None:
            replicas = max(replicas, host.spec.autoscaler.most)
        live = await managed.read(self._api, "Secret", host.system, name)
        files = credentials.identity_files(host.system, host.name, replicas, keys, objects.files_in(live), now=now)
        await managed.write(self._api, objects.secret(name, host.system, files, host.name), live)

    async def _check_references(self, spec: ActorHost) -> None:
        for kind, name, path, is_optional in spec.references:
            if not is_optional and await self._api.get(kind, spec.system, name) is None:
                reason = MISSING_SECRET if kind == "Secret" else MISSING_CONFIG_MAP
                raise Rejected(f"{path}: no {kind} {name} in the namespace {spec.system}", reason)

    async def _check_objects(self, spec: ActorHost, host: Host) -> None:
        """Validates every object that would change with a dry run on the API server."""
        await managed.read(self._api, "Secret", spec.system, names.identity_secret(spec.name))
        for wanted in self._objects(spec, host.size.current):
            live = await managed.read_like(self._api, wanted)
            if managed.is_current(wanted, live):
                continue
            try:
                if wanted["kind"] == "StatefulSet":
                    await self._check_pod(wanted)
                    if live is not None and claims.has_changed(wanted, live):
                        await claims.grow(self._api, host.claims.values(), spec.storage_size, is_dry_run=True)
                        # The dry run is an update, which can check everything except the new claim template.
                        wanted["spec"]["volumeClaimTemplates"] = live["spec"]["volumeClaimTemplates"]
                await managed.write(self._api, wanted, live, is_dry_run=True)
            except ApiError as error:
                if not error.is_refusal:
                    raise
                raise Rejected(f"the API server refuses the host's {wanted['kind']}: {error}") from None

    async def _check_pod(self, stateful_set: Json) -> None:
        """Checks a pod too. Admission, such as Pod Security, would otherwise refuse it after the old pod is gone."""
        template, metadata = stateful_set["spec"]["template"], stateful_set["metadata"]
        claim = {"name": names.DATA_VOLUME, "persistentVolumeClaim": {"claimName": names.DATA_VOLUME}}
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                **template["metadata"],
                "name": f"{metadata['name']}-check",
                "namespace": metadata["namespace"],
            },
            "spec": {**template["spec"], "volumes": [*template["spec"]["volumes"], claim]},
        }
        try:
            await self._api.create(pod, is_dry_run=True)
        except ApiError as error:
            if error.status != 409 and "exceeded quota" not in str(error):  # a replacement needs no additional quota
                raise


def _check_system(spec: ActorHost, system: str, replicas_max: int) -> None:
    if spec.replicas > replicas_max:
        raise Rejected(f"spec.replicas: a system has at most {REPLICAS_MAX} pods, of which {replicas_max} are left")
    if spec.system != system:
        raise Rejected(
            f"annotation {names.GROUP}/actor-system: the host's volumes belong to {system}; "
            f"create another host for {spec.system}"
        )


async def remove(api: Api, host: Host) -> None:
    """Deletes the objects of a host that has no pods any more. Its volumes stay."""
    for kind in ("HorizontalPodAutoscaler", names.SCALE_KIND, "Service"):
        await managed.remove(api, kind, host.system, host.name)
    await managed.remove(api, "Secret", host.system, names.identity_secret(host.name))
    await managed.remove(api, "StatefulSet", host.system, host.name)  # last, because it marks unfinished work
    if host.resource is not None:
        await managed.set_finalizer(api, host.resource, is_set=False)

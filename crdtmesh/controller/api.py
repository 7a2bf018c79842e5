"""A small client of the Kubernetes API, for the kinds that the controller uses. kopf only watches."""

from __future__ import annotations

import json
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import aiohttp

from crdtmesh.common.networks import joined
from crdtmesh.controller import names
from crdtmesh.controller.names import Json
from crdtmesh.errors import ConfigError, MeshError

REQUEST_TIMEOUT_S: Final = 30.0
SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")

_OWN: Final = f"apis/{names.API_VERSION}"
_PATHS: Final = {
    "ActorHost": (_OWN, "actorhosts"),
    names.SCALE_KIND: (_OWN, "actorhostscales"),
    "ActorSystem": (_OWN, "actorsystems"),
    "Activator": (_OWN, "activators"),
    "ConfigMap": ("api/v1", "configmaps"),
    "Event": ("api/v1", "events"),
    "HorizontalPodAutoscaler": ("apis/autoscaling/v2", "horizontalpodautoscalers"),
    "Namespace": ("api/v1", "namespaces"),
    "PersistentVolumeClaim": ("api/v1", "persistentvolumeclaims"),
    "Pod": ("api/v1", "pods"),
    "PodDisruptionBudget": ("apis/policy/v1", "poddisruptionbudgets"),
    "Secret": ("api/v1", "secrets"),
    "Service": ("api/v1", "services"),
    "ServiceAccount": ("api/v1", "serviceaccounts"),
    "StatefulSet": ("apis/apps/v1", "statefulsets"),
}


class ApiError(MeshError):
    """A request failed.

    Attributes:
        status: the HTTP status; 0 if there was no response, in which case the outcome is unknown.
    """

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status

    @property
    def is_refusal(self) -> bool:
        """Whether the server refuses the object itself. It reports wrong field types of an apply as status 500."""
        return self.status in (400, 403, 422) or "failed to create typed patch object" in str(self)


class Access(NamedTuple):
    """The API server's address, and the folder of the pod's service account."""

    server: str
    account: Path = SERVICE_ACCOUNT

    @classmethod
    def in_cluster(cls, environment: Mapping[str, str]) -> Access:
        """Returns the access that Kubernetes gives to a pod.

        Raises:
            ConfigError: this process does not run in a pod.
        """
        host, port = environment.get("KUBERNETES_SERVICE_HOST"), environment.get("KUBERNETES_SERVICE_PORT", "443")
        if not host or not port.isdecimal() or not (SERVICE_ACCOUNT / "token").exists():
            raise ConfigError(
                "the controller must run in a pod, because it connects to the pods of the nodes; install it with "
                "kubectl apply -f deploy/kubernetes/controller.yaml, or use crdtmesh controller render FILE"
            )
        return cls(f"https://{joined(host, int(port))}")

    def read(self, name: str) -> str:
        """Returns `token` or `namespace`. The token is read for each use, because the kubelet rotates it."""
        return (self.account / name).read_text().strip()

    def tls(self) -> ssl.SSLContext:
        """Returns a context that verifies the API server's chain and name, as kubectl does."""
        context = ssl.create_default_context(cafile=self.account / "ca.crt")
        # The default rejects a CA without a key usage extension, which many clusters have.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context


class Api:
    """Requests by kind, namespace and name. The namespace is empty for cluster-wide kinds. All raise `ApiError`."""

    def __init__(self, session: aiohttp.ClientSession, access: Access) -> None:
        self._session = session
        self._access = access
        self._tls = access.tls()

    async def get(self, kind: str, namespace: str, name: str) -> Json | None:
        """Returns an object, or None if it does not exist."""
        try:
            return await self._request("GET", _path(kind, namespace, name))
        except ApiError as error:
            if error.status == 404:
                return None
            raise

    async def list(self, kind: str, namespace: str = "", selector: str = "", *, fields: str = "") -> list[Json]:
        """Returns the objects of a kind that match a label selector and a field selector."""
        params = {"labelSelector": selector, "fieldSelector": fields}
        found = await self._request("GET", _path(kind, namespace), params=params)
        return [{"kind": kind, **item} for item in found["items"]]

    async def own_resources(self) -> dict[str, bool]:
        """Returns whether each resource of the controller's API group is namespaced, by its plural name."""
        found = await self._request("GET", f"apis/{names.API_VERSION}")
        return {each["name"]: each["namespaced"] for each in found["resources"]}

    async def create(self, body: Json, *, is_dry_run: bool = False) -> Json:
        """Creates an object. Fails with status 409 if it exists."""
        path = _path(body["kind"], body["metadata"].get("namespace", ""))
        return await self._request("POST", path, body, params=_writing(is_dry_run))

    async def apply(self, body: Json, *, is_dry_run: bool = False) -> Json:
        """Applies an object on the server. Fails with status 409 if it names an outdated `resourceVersion`."""
        params = {**_writing(is_dry_run), "force": "true"}
        return await self._request("PATCH", _path_of(body), body, "application/apply-patch+yaml", params)

    async def patch(self, target: Json, change: Json, *, subresource: str = "", is_dry_run: bool = False) -> Json:
        """Merges a change into an object, or into one of its subresources."""
        path = _path_of(target) + (f"/{subresource}" if subresource else "")
        params = _writing(is_dry_run) if is_dry_run else {"fieldManager": names.MANAGER}
        return await self._request("PATCH", path, change, "application/merge-patch+json", params)

    async def delete(self, target: Json, *, keeps_dependents: bool = False) -> None:
        """Deletes this object by its uid, so never a newer object of the same name. Does nothing if it is gone."""
        options: Json = {"preconditions": {"uid": target["metadata"]["uid"]}}
        if keeps_dependents:
            options["propagationPolicy"] = "Orphan"
        try:
            await self._request("DELETE", _path_of(target), options)
        except ApiError as error:
            if error.status not in (404, 409):
                raise

    async def _request(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        content_type: str = "application/json",
        params: Mapping[str, str] | None = None,
    ) -> Json:
        try:
            async with self._session.request(
                method,
                f"{self._access.server}/{path}",
                # Not escaped, because the server reads an apply as YAML, which has no surrogate pairs.
                data=None if body is None else json.dumps(body, ensure_ascii=False).encode(),
                params=params,
                headers={"Authorization": f"Bearer {self._access.read('token')}", "Content-Type": content_type},
                ssl=self._tls,
                timeout=aiohttp.ClientTimeout(REQUEST_TIMEOUT_S),
            ) as response:
                found: Any = await response.json(content_type=None)
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise ApiError(f"{method} {path}: no usable response from the API server: {error!r}", 0) from None
        if response.status >= 400 or not isinstance(found, dict):
            message = found.get("message") if isinstance(found, dict) else None
            raise ApiError(message or f"{method} {path}: status {response.status}", response.status)
        return found


def _writing(is_dry_run: bool) -> dict[str, str]:
    return {"fieldManager": names.MANAGER, "fieldValidation": "Strict", **({"dryRun": "All"} if is_dry_run else {})}


def _path(kind: str, namespace: str, name: str = "") -> str:
    prefix, plural = _PATHS[kind]
    parts = [*(("namespaces", namespace) if namespace else ()), plural, *((name,) if name else ())]
    return "/".join((prefix, *(quote(part, safe="") for part in parts)))


def _path_of(body: Json) -> str:
    return _path(body["kind"], body["metadata"].get("namespace", ""), body["metadata"]["name"])

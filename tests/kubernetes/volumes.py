"""Volumes of the kubelet stand-in: claims, `emptyDir`, Secrets, ConfigMaps and the service account's token."""

from __future__ import annotations

import base64
import os
from pathlib import Path

from tests.kubernetes.control_plane import ControlPlane


class NotAvailable(Exception):
    """A Secret or ConfigMap that a pod needs does not exist; the kubelet retries."""


async def entries(plane: ControlPlane, namespace: str, plural: str, name: str) -> dict[str, bytes]:
    found = await plane.get(f"/api/v1/namespaces/{namespace}/{plural}/{name}")
    if found is None:
        raise NotAvailable(f"{plural}/{name}")
    decode = base64.b64decode if plural == "secrets" else str.encode
    return {key: decode(value) for key, value in found.get("data", {}).items()}


async def provision(plane: ControlPlane) -> None:
    """Creates a volume for each claim whose storage class exists, as a storage driver does."""
    async for kind, claim in plane.watch("/api/v1/persistentvolumeclaims"):
        class_name = claim["spec"].get("storageClassName", "")
        if class_name and await plane.get(f"/apis/storage.k8s.io/v1/storageclasses/{class_name}") is None:
            continue
        if kind == "ADDED":
            metadata = claim["metadata"]
            spec = {
                "storageClassName": class_name,
                "capacity": claim["spec"]["resources"]["requests"],
                "accessModes": claim["spec"]["accessModes"],
                "hostPath": {"path": str(plane.folder / "volumes" / metadata["uid"])},
                "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
            }
            await plane.request(
                "POST", "/api/v1/persistentvolumes", {"metadata": {"name": metadata["uid"]}, "spec": spec}
            )


class Volumes:
    """The volumes of one pod."""

    def __init__(self, plane: ControlPlane, pod: dict, folder: Path) -> None:
        self._plane = plane
        self._pod = pod
        self._namespace = pod["metadata"]["namespace"]
        self._security = pod["spec"].get("securityContext", {})
        self._folder = folder
        self.paths: dict[str, Path] = {}

    async def mount(self) -> None:
        for volume in self._pod["spec"].get("volumes", ()):
            path = self._folder / "volumes" / volume["name"]
            if "persistentVolumeClaim" in volume:
                name = volume["persistentVolumeClaim"]["claimName"]
                claim = await self._plane.get(f"/api/v1/namespaces/{self._namespace}/persistentvolumeclaims/{name}")
                path = self._plane.folder / "volumes" / claim["spec"]["volumeName"]
            path.mkdir(parents=True, exist_ok=True)
            self.paths[volume["name"]] = path
            if "projected" in volume:
                self._write(path, await self._service_account(), 0o644)
            elif "emptyDir" in volume:
                path.chmod(0o777)
            elif "persistentVolumeClaim" in volume:
                self._apply_group(path)
        await self.refresh()

    async def refresh(self) -> None:
        """Brings the files of Secrets and ConfigMaps up to date."""
        for volume in self._pod["spec"].get("volumes", ()):
            for key, plural, name in (("secret", "secrets", "secretName"), ("configMap", "configmaps", "name")):
                if key in volume:
                    files = await entries(self._plane, self._namespace, plural, volume[key][name])
                    if "items" in volume[key]:
                        files = {item["path"]: files[item["key"]] for item in volume[key]["items"]}
                    self._write(self.paths[volume["name"]], files, volume[key]["defaultMode"])

    async def _service_account(self) -> dict[str, bytes]:
        path = f"/api/v1/namespaces/{self._namespace}/serviceaccounts/{self._pod['spec']['serviceAccountName']}/token"
        _, issued = await self._plane.request("POST", path, {"spec": {"expirationSeconds": 7_200}})
        authority = await entries(self._plane, self._namespace, "configmaps", "kube-root-ca.crt")
        return {**authority, "token": issued["status"]["token"].encode(), "namespace": self._namespace.encode()}

    def _write(self, folder: Path, files: dict[str, bytes], mode: int) -> None:
        for path in folder.iterdir():
            if path.is_file() and path.name not in files:
                path.unlink()
        for name, content in files.items():
            if not (folder / name).exists() or (folder / name).read_bytes() != content:
                fresh = folder / "..new"
                fresh.write_bytes(content)
                fresh.chmod(mode)
                os.chown(fresh, 0, self._security.get("fsGroup", 0))
                fresh.replace(folder / name)

    def _apply_group(self, root: Path) -> None:
        """Opens a volume to the pod's `fsGroup`, by the kubelet's rule."""
        if (group := self._security.get("fsGroup")) is None:
            return
        fits = root.stat().st_gid == group and root.stat().st_mode & 0o2770 == 0o2770
        if not (fits and self._security.get("fsGroupChangePolicy") == "OnRootMismatch"):
            for path in (root, *root.rglob("*")):
                os.chown(path, -1, group)
                path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))

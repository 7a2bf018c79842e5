"""A stand-in for the kubelets of three machines, and for DNS: hosts files are written from the EndpointSlices."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.kubernetes import volumes
from tests.kubernetes.control_plane import ROOT, ControlPlane
from tests.kubernetes.pod import Pod

MACHINES = ("machine-a", "machine-b", "machine-c")
# Hosts files are overwritten in place and never truncated, because a node may be reading one.
HOSTS_FILE_BYTES = 8_192


class Kubelet:
    """Attributes:
    pods: every pod that was started, by uid, oldest first.
    """

    def __init__(self, plane: ControlPlane) -> None:
        self._plane = plane
        self._slices: dict[str, dict] = {}
        self._hosts_files: dict[str, Path] = {}
        self.pods: dict[str, Pod] = {}
        (plane.folder / "bin").mkdir()
        (plane.folder / "bin" / "crdtmesh-start").symlink_to(ROOT / "deploy" / "container" / "start")

    def pod(self, prefix: str) -> Pod:
        """The newest pod whose name begins like this."""
        return [pod for pod in self.pods.values() if pod.name.startswith(prefix)][-1]

    def hosts_file(self, namespace: str) -> Path:
        """The file that resolves `SERVICE.NAMESPACE`, and `SERVICE` for the Services of this namespace."""
        if namespace not in self._hosts_files:
            self._hosts_files[namespace] = self._plane.folder / f"hosts.{namespace}"
            self._hosts_files[namespace].touch()
            self._write_hosts()
        return self._hosts_files[namespace]

    async def run(self) -> None:
        capacity = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        for name in MACHINES:
            status = {
                "capacity": capacity,
                "allocatable": capacity,
                "conditions": [{"type": "Ready", "status": "True"}],
            }
            metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
            await self._plane.request("POST", "/api/v1/nodes", {"metadata": metadata, "status": status})
        async with asyncio.TaskGroup() as group:
            group.create_task(volumes.provision(self._plane))
            group.create_task(self._resolve_names())
            async for _, found in self._plane.watch("/api/v1/pods"):
                metadata = found["metadata"]
                if metadata["uid"] not in self.pods and found["spec"].get("nodeName"):
                    pod = Pod(self._plane, found, len(self.pods), self.hosts_file(metadata["namespace"]))
                    self.pods[metadata["uid"]] = pod
                    group.create_task(pod.run())
                if "deletionTimestamp" in metadata and metadata["uid"] in self.pods:
                    self.pods[metadata["uid"]].deleted.set()

    async def _resolve_names(self) -> None:
        async for kind, found in self._plane.watch("/apis/discovery.k8s.io/v1/endpointslices"):
            self._slices[found["metadata"]["uid"]] = {**found, "endpoints": []} if kind == "DELETED" else found
            self._write_hosts()

    def _write_hosts(self) -> None:
        for own, path in self._hosts_files.items():
            lines = ["127.0.0.1 localhost"]
            for found in self._slices.values():
                namespace, service = (
                    found["metadata"]["namespace"],
                    found["metadata"]["labels"]["kubernetes.io/service-name"],
                )
                names = f"{service}.{namespace} {service if namespace == own else ''}"
                ready = (each for each in found.get("endpoints") or () if each["conditions"].get("ready"))
                lines += [f"{each['addresses'][0]} {names}" for each in ready]
            with path.open("r+") as file:
                file.write("\n".join(lines).ljust(HOSTS_FILE_BYTES, "\n"))

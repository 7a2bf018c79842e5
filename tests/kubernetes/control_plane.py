"""A real control plane: etcd, the API server, the controller manager and the scheduler.

It listens on an address that exists only in the test bed's network namespace. Every namespace enforces the Pod Security
level `restricted`, and RBAC is on.
"""

from __future__ import annotations

import asyncio
import json
import os
import secrets
import shutil
import ssl
import subprocess
from pathlib import Path

import aiohttp
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

ROOT = Path(__file__).parents[2]
ADDRESS, PORT = "10.77.0.1", 6443
SERVER = f"https://{ADDRESS}:{PORT}"
BRIDGE = "pods"

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl")
CONTROLLERS = (
    *("statefulset", "deployment", "replicaset", "endpointslice", "disruption", "horizontalpodautoscaling"),
    *("serviceaccount", "root-ca-cert-publisher", "namespace", "garbagecollector"),
    *("persistentvolume-binder", "pvc-protection", "pv-protection"),
)


def programs() -> Path:
    """The folder that scripts/kubernetes_programs.sh fills."""
    return Path(os.environ.get("TESTS_KUBERNETES_PROGRAMS") or ROOT / ".venv" / "kubernetes") / "bin"


def missing() -> str:
    """Says what the test bed lacks on this machine; empty if nothing."""
    if absent := [name for name in PROGRAMS if not (programs() / name).exists()]:
        return f"needs {', '.join(absent)} in {programs()}: run scripts/kubernetes_programs.sh"
    if absent := [name for name in ("ip", "unshare", "mount", "tini") if not shutil.which(name)]:
        return f"needs {', '.join(absent)}"
    return "" if os.geteuid() == 0 else "needs root, for network namespaces and the pods' user ids"


class KubectlFailed(Exception):
    pass


class ControlPlane:
    """The four processes. They end with the test bed's process namespace."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._token = secrets.token_hex(16)
        self._config = folder / "kubeconfig"
        self._authority = folder / "certificates" / "apiserver.crt"
        self._processes: list[subprocess.Popen[bytes]] = []
        self._session: aiohttp.ClientSession

    async def start(self) -> None:
        folder = self.folder
        self._write_files()
        self._run("etcd", f"--data-dir={folder}/etcd", "--unsafe-no-fsync")
        self._run(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            *(f"--bind-address={ADDRESS}", f"--advertise-address={ADDRESS}", f"--secure-port={PORT}"),
            *(f"--cert-dir={self._authority.parent}", f"--token-auth-file={folder}/tokens.csv"),
            *(f"--service-account-{name}-file={folder}/accounts.key" for name in ("key", "signing-key")),
            *(f"--service-account-issuer={SERVER}", "--service-cluster-ip-range=10.78.0.0/24"),
            *("--authorization-mode=RBAC", f"--admission-control-config-file={folder}/admission.json"),
            "--disable-admission-plugins=TaintNodesByCondition",  # no node lifecycle controller would remove the taint
        )
        async with asyncio.timeout(180):
            while not await self._is_ready():
                assert all(process.poll() is None for process in self._processes), f"see the logs in {folder}"
                await asyncio.sleep(0.5)
        common = (f"--kubeconfig={self._config}", "--leader-elect=false", "--secure-port=0")
        # The scheduler can miss the binding of a claim that happens during a pod's first attempt. By default it would
        # retry that pod only after five minutes.
        self._run("kube-scheduler", *common, "--pod-max-in-unschedulable-pods-duration=2s")
        self._run(
            "kube-controller-manager",
            *common,
            *(f"--controllers={','.join(CONTROLLERS)}", f"--root-ca-file={self._authority}"),
            *("--pvclaimbinder-sync-period=1s", "--horizontal-pod-autoscaler-sync-period=2s"),
        )
        self._session = aiohttp.ClientSession(
            SERVER,
            headers={"Authorization": f"Bearer {self._token}"},
            connector=aiohttp.TCPConnector(ssl=ssl.create_default_context(cafile=self._authority)),
            timeout=aiohttp.ClientTimeout(total=None),
            read_bufsize=4 << 20,
        )

    async def aclose(self) -> None:
        await self._session.close()

    async def kubectl(self, *arguments: str, given: str = "") -> str:
        """Runs kubectl against this API server, and no other."""
        process = await asyncio.create_subprocess_exec(
            *(programs() / "kubectl", f"--kubeconfig={self._config}", *arguments),
            env={"HOME": str(self.folder)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        out, err = await process.communicate(given.encode())
        if process.returncode or b"PodSecurity" in err:
            raise KubectlFailed(f"kubectl {' '.join(arguments)}: {err.decode()}")
        return out.decode()

    async def request(self, method: str, path: str, body: object = None) -> tuple[int, dict]:
        """One request as the administrator; a PATCH is a merge patch."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else json.dumps(body)
        async with self._session.request(method, path, data=data, headers={"Content-Type": kind}) as response:
            return response.status, await response.json(content_type=None)

    async def get(self, path: str) -> dict | None:
        status, found = await self.request("GET", path)
        assert status in (200, 404), found
        return found if status == 200 else None

    async def watch(self, path: str):
        """Yields the type and the object of each change, beginning with the objects that exist."""
        while True:
            # A watch without a version would need progress notifications, which etcd 3.4.16 lacks.
            listed = await self.get(path)
            for item in listed["items"]:
                yield "ADDED", item
            since = {"watch": "true", "resourceVersion": listed["metadata"]["resourceVersion"]}
            async with self._session.get(path, params=since) as response:
                async for line in response.content:
                    event = json.loads(line)
                    if event.get("type") in ("ADDED", "MODIFIED", "DELETED"):
                        yield event["type"], event["object"]
            await asyncio.sleep(0.5)

    async def _is_ready(self) -> bool:
        try:
            return self._authority.exists() and "ok" == await self.kubectl("get", "--raw", "/readyz")
        except KubectlFailed:
            return False

    def _run(self, program: str, *arguments: str) -> None:
        with (self.folder / f"{program}.log").open("wb") as log:
            command = [programs() / program, *arguments]
            self._processes.append(subprocess.Popen(command, env={}, stdout=log, stderr=log))

    def _write_files(self) -> None:
        key = rsa.generate_private_key(65_537, 2_048).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        )
        (self.folder / "accounts.key").write_bytes(key)
        (self.folder / "tokens.csv").write_text(f'{self._token},admin,1,"system:masters"\n')
        pod_security = {
            "apiVersion": "pod-security.admission.config.k8s.io/v1",
            "kind": "PodSecurityConfiguration",
            "defaults": {"enforce": "restricted", "warn": "restricted"},
        }
        admission = {
            "apiVersion": "apiserver.config.k8s.io/v1",
            "kind": "AdmissionConfiguration",
            "plugins": [{"name": "PodSecurity", "configuration": pod_security}],
        }
        (self.folder / "admission.json").write_text(json.dumps(admission))
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "bed", "cluster": {"server": SERVER, "certificate-authority": str(self._authority)}}],
            "users": [{"name": "admin", "user": {"token": self._token}}],
            "contexts": [{"name": "bed", "context": {"cluster": "bed", "user": "admin"}}],
            "current-context": "bed",
        }
        self._config.write_text(json.dumps(config))

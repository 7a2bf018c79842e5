"""Mistakes and losses: the status must name the cause, and the documented remedy must work."""

import asyncio
import re
import shutil

from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import Forbidden
from tests.kubernetes.bed import DEPLOY
from tests.kubernetes.control_plane import ROOT
from tests.kubernetes.scenarios import SERVICE, SYSTEM, create, host, invoke, scale
from tests.kubernetes.volumes import entries

PODS = ("shop-0", "shop-1", "shop-2")


async def corrections(bed):
    """A namespace that exists, a misspelt storage class, a larger volume, pod options and the token for Prometheus."""
    pod = {"labels": {"team": "a"}, "serviceAccountName": "own", "securityContext": {"runAsUser": 20, "fsGroup": 30}}

    async def use_storage(class_name, size):
        await bed.apply(host(replicas=1, pod=pod, storage={"storageClassName": class_name, "size": size}))

    await bed.install_controller()
    await bed.kubectl("create", "namespace", SYSTEM)
    await bed.kubectl("create", "serviceaccount", "own", "-n", SYSTEM)
    fast = {"metadata": {"name": "fast"}, "provisioner": "example.com/disks"}
    await bed.apply({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", **fast})
    await use_storage("fats", "1Gi")
    await bed.reports("actorhosts", "shop", "Accepted", "Conflict", "kubectl label")
    await follow_remedy(bed)
    await bed.reports("actorhosts", "shop", "Ready", "PodFailing", '"fats" not found')
    await use_storage("fast", "1Gi")
    await bed.reports("actorhosts", "shop", "Ready", "PodFailing", "an earlier spec.storage")
    await follow_remedy(bed)
    await bed.ready("shop", nodes=1, voters=1)

    pods = await bed.names(SYSTEM, "pods")
    await use_storage("fast", "2Gi")
    await bed.reports("actorhosts", "shop", "Accepted", "Invalid", "cannot grow")
    await bed.kubectl("patch", "storageclass", "fast", "--patch", '{"allowVolumeExpansion": true}')
    await bed.ready("shop", nodes=1, voters=1)
    claim = await claim_of(bed, "shop-0")
    assert "2Gi" == claim["spec"]["resources"]["requests"]["storage"]
    assert pods == await bed.names(SYSTEM, "pods")

    files = await entries(bed.plane, SYSTEM, "secrets", f"{SYSTEM}-metrics-token")
    bed.use_credentials(files["authority.pem"], files["token"].decode())
    async with Client(f"tls:{SERVICE}:9980") as reader:
        status, write = await asyncio.gather(
            reader.status(), reader.counter(SYSTEM, "visits").increment(), return_exceptions=True
        )
    assert "shop-0" == status.name
    assert isinstance(write, Forbidden)


async def restore(bed):
    """Two of three volumes are lost, and the system returns to a backup by the manual's commands."""
    await create(bed)
    sold = await invoke(SERVICE, "till", "sell")
    async with Client(f"tls:{SERVICE}:9980") as client:
        await client.state.get(SYSTEM, "till", "LWWRegister", read="all")  # so that any node's backup has the sale
    pod = bed.kubelet.pod("shop-2")
    code, output = await pod.execute(pod.sidecars[0], "crdtmesh", "backup", "/data/backup")
    assert 0 == code, output
    backup = shutil.move(await volume_of(bed, "shop-2") / "backup", bed.plane.folder)
    await invoke(SERVICE, "till", "sell")

    lost = [f"{kind}{name}" for kind in ("pvc/crdtmesh-data-", "pod/") for name in PODS[:2]]
    await bed.kubectl("delete", *lost, "-n", SYSTEM, "--wait=false")
    await bed.reports("actorhosts", "shop", "Ready", "NoMajority", "members remove")

    await scale(bed, 0)
    await bed.ready("shop", nodes=0, voters=0)
    manual = (ROOT / "docs/operations/kubernetes.md").read_text()
    (script,) = re.findall(r"sh -c '(.*crdtmesh restore.*)'", manual)
    for name in PODS:
        await bed.apply((DEPLOY / "restore.yaml").read_text().replace("NODE", name).replace("SYSTEM", SYSTEM))
        await bed.kubectl("wait", "--for=condition=Ready", f"pod/restore-{name}", "-n", SYSTEM, "--timeout=120s")
        given = await volume_of(bed, name) / "stdin"  # the stand-in for the kubelet passes no standard input
        shutil.copyfile(backup, given)
        pod = bed.kubelet.pod(f"restore-{name}")
        code, output = await pod.execute(pod.mains[0], "sh", "-c", f"({script}) < /data/stdin")
        assert 0 == code, output
        await bed.kubectl("delete", "pod", f"restore-{name}", "-n", SYSTEM)
    await scale(bed, 3)
    await bed.ready("shop", nodes=3, voters=3)
    assert sold + 1 == await invoke(SERVICE, "till", "sell")


async def follow_remedy(bed):
    """Runs the kubectl command with which the condition `Ready` ends."""
    condition = await bed.condition("actorhosts", "shop", "Ready")
    _, _, arguments = condition["message"].rpartition("kubectl ")
    await bed.kubectl(*arguments.split())


async def claim_of(bed, pod):
    return await bed.plane.get(f"/api/v1/namespaces/{SYSTEM}/persistentvolumeclaims/crdtmesh-data-{pod}")


async def volume_of(bed, pod):
    return bed.plane.folder / "volumes" / (await claim_of(bed, pod))["spec"]["volumeName"]


SCENARIOS = {each.__name__: each for each in (corrections, restore)}

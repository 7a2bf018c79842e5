"""New releases of an application and of the nodes, and a database whose CA no image knows."""

import asyncio
import compileall
import os
import re
import sys

from crdtmesh.controller.credentials import CONTROLLER_TOKEN
from crdtmesh.controller.scaling import REGISTRATION_S
from crdtmesh.controller.service import RESYNC_S
from crdtmesh.sdk import Client
from tests.interop import released
from tests.kubernetes.bad_days import follow_remedy
from tests.kubernetes.bed import DEPLOY
from tests.kubernetes.control_plane import ADDRESS
from tests.kubernetes.images import IMAGES, node_image
from tests.kubernetes.migration import ClusterPostgresql
from tests.kubernetes.scenarios import SERVICE, SYSTEM, create, host, invoke, resource, scale
from tests.kubernetes.volumes import entries

HUNG = "example.com/shop:hung"


async def revert(bed):
    """A release hangs at its start. The rollout stops, and a revert replaces two hung pods."""
    await create(bed)
    async with bed.load(SERVICE, SYSTEM):
        await bed.apply(host(image=HUNG))
        await waits_for_actors(bed, "shop-2")
        guest = await connect_guest(bed, "shop-2")
        assert await bed.evict("crdtmesh-system", bed.kubelet.pod("crdtmesh-controller").name)
        await asyncio.sleep(REGISTRATION_S + 15)
        assert ["shop-2"] == await hung_pods(bed)
        guest.terminate()
        await guest.wait()

        await bed.until("a second pod is evicted", lambda: bed.evict(SYSTEM, "shop-0"))
        await waits_for_actors(bed, "shop-0, shop-2")
        working = (await bed.names(SYSTEM, "pods"))["shop-1"]
        await bed.apply(host())
        await bed.ready("shop", nodes=3, voters=3)
    assert [] == await hung_pods(bed)
    assert working == (await bed.names(SYSTEM, "pods"))["shop-1"]

    await bed.apply(host(image=HUNG))
    await waits_for_actors(bed, "shop-2")
    await follow_remedy(bed)
    await bed.ready("shop", nodes=3, voters=3)
    assert ["shop-0", "shop-1", "shop-2"] == await hung_pods(bed)


async def waits_for_actors(bed, pods):
    await bed.reports("actorhosts", "shop", "Ready", "Progressing", f"waiting for {pods} to serve actors")


async def hung_pods(bed):
    pods = (await bed.plane.get(f"/api/v1/namespaces/{SYSTEM}/pods"))["items"]
    return sorted(pod["metadata"]["name"] for pod in pods if pod["spec"]["containers"][0]["image"] == HUNG)


async def connect_guest(bed, pod):
    """Starts a host outside the pods, which serves actors through this pod's node."""
    endpoint = f"tls:{bed.kubelet.pod(pod).address}:9980"
    command = ("-m", "crdtmesh.sdk.host", "tests.kubernetes.shop:system", "--endpoint", endpoint)
    # The clients' token may not host actors.
    token = (await entries(bed.plane, SYSTEM, "secrets", f"{SYSTEM}-authority"))[CONTROLLER_TOKEN].decode()
    variables = {**os.environ, "SHOP_VERSION": "1", "CRDTMESH_TOKEN": token}
    guest = await asyncio.create_subprocess_exec(sys.executable, *command, env=variables)

    async def is_connected():
        async with Client(endpoint) as client:
            return (await client.status()).hosts

    await bed.until(f"a host from elsewhere is connected to {pod}", is_connected)
    return guest


async def upgrade(bed):
    """A host is scaled down on the previous release. One volume is kept and one is deleted, before the upgrade."""
    folder = bed.plane.folder / "bin" / "previous"
    IMAGES["crdtmesh:previous"] = node_image(**released.unpack(folder, released.PREVIOUS))
    compileall.compile_dir(folder, quiet=1)  # pods cannot write byte code
    manifest = (DEPLOY / "controller.yaml").read_text()
    await bed.apply(manifest.replace("image: crdtmesh\n", "image: crdtmesh:previous\n"))
    await bed.kubectl("wait", "--for=condition=Established", "crd", "--all")
    await bed.apply(host(replicas=5))
    await bed.ready("shop", nodes=5, voters=3)
    await bed.use_client_secret(SYSTEM)
    async with Client(f"tls:{bed.kubelet.pod('shop-3').address}:9980") as client:
        await client.counter(SYSTEM, "stock", kind="BoundedCounter").increment(10)
    await scale(bed, 3)
    await bed.ready("shop", nodes=3, voters=3)
    await bed.kubectl("delete", "pvc", "crdtmesh-data-shop-4", "-n", SYSTEM)
    volumes = await bed.names(SYSTEM, "persistentvolumeclaims")

    async with bed.load(SERVICE, SYSTEM):
        await bed.install_controller()
        await bed.reports("actorhosts", "shop", "Ready", "Progressing", "wait for shop-3")
        bed.say((await bed.condition("actorhosts", "shop", "Ready"))["message"])
        await bed.ready("shop", nodes=3, voters=3)
    events = await bed.kubectl("get", "events")
    assert re.search(r"RetiringVoter .* pod shop-3", events), events
    assert re.search(r"RemovingVoter .* pod shop-4", events), events
    assert not re.search(r"RemovingVoter .* pod shop-3", events), events
    assert volumes == await bed.names(SYSTEM, "persistentvolumeclaims")
    async with Client(f"tls:{SERVICE}:9980") as client:
        assert [] == [warning for warning in (await client.status()).warnings if "older version" in warning]
        await client.counter(SYSTEM, "stock", kind="BoundedCounter").decrement(10)


class PostgresqlWithAddress(ClusterPostgresql):
    """Its certificate is valid for the address that pods use."""

    names = f"IP:{ADDRESS}"


async def database(bed):
    """A database's certificate is verified against a large bundle. The controller then writes nothing."""
    with PostgresqlWithAddress() as server:
        url = server.new_database()
        entries = {"host": ADDRESS, "port": url.port, "database": url.database}
        entries |= {"username": url.user, "password": url.password}
        await bed.kubectl("create", "namespace", "eigr-functions")
        literals = (f"--from-literal={name}={value}" for name, value in entries.items())
        await bed.kubectl("create", "secret", "generic", "database", "-n", "eigr-functions", *literals)
        store = {"type": "Postgres", "credentialsSecretRef": "database", "ssl": True, "ssl_verify": True}
        store["ssl_ca"] = {"configMapKeyRef": {"name": "rds", "key": "bundle.pem"}}
        container = {"resources": {"requests": {"cpu": 0.5, "memory": "1024Mi"}}}
        await bed.install_controller()
        await bed.apply(resource("ActorSystem", SYSTEM, statestore=store), host(replicas=1, container=container))
        await bed.reports("actorhosts", "shop", "Accepted", "MissingConfigMap", "no ConfigMap rds")

        bundle = bed.plane.folder / "bundle.pem"
        bundle.write_text(server.certificate.read_text() * 300)  # too large for a variable, as Amazon's is
        await bed.kubectl("create", "configmap", "rds", "-n", SYSTEM, f"--from-file={bundle}")
        await bed.ready("shop", nodes=1, voters=1)
        await bed.use_client_secret(SYSTEM)

        async def has_actors():
            async with Client(f"tls:{SERVICE}:9980") as client:
                return (await client.status()).hosts

        await bed.until("the application has registered", has_actors)
        assert 1 == await invoke(SERVICE, "till", "sell")

        before = await applies_of_stateful_sets(bed)
        await asyncio.sleep(RESYNC_S + 5)
        assert 0 < before == await applies_of_stateful_sets(bed)


async def applies_of_stateful_sets(bed):
    """Counts the requests, because one that changes nothing leaves no trace in the object."""
    metrics = await bed.kubectl("get", "--raw", "/metrics")
    counts = re.findall(r'apiserver_request_total\{.*resource="statefulsets".*verb="APPLY".* (\d+)\n', metrics)
    return sum(map(int, counts))


SCENARIOS = {each.__name__: each for each in (revert, upgrade, database)}

"""What users do with a cluster, under load. `short` is part of `make test-all`, and the others of `make e2e`."""

from __future__ import annotations

import asyncio
import base64
import datetime as dt
import json
import signal
import subprocess
import sys

from crdtmesh.controller import credentials
from crdtmesh.controller.service import RESYNC_S
from crdtmesh.identity.authority import expiry
from crdtmesh.sdk import CallError, Client
from crdtmesh.sdk.errors import Forbidden
from tests.kubernetes.bed import DEPLOY, Bed
from tests.kubernetes.volumes import entries

SYSTEM = "spawn-system"
SERVICE = f"shop.{SYSTEM}"


def resource(kind: str, name: str, **spec: object) -> dict:
    return {"apiVersion": "spawn-eigr.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def host(
    name: str = "shop", image: str = "example.com/shop:1", *, container: dict | None = None, **spec: object
) -> dict:
    return resource("ActorHost", name, host={"image": image, **(container or {})}, **{"replicas": 3, **spec})


def activator(expression: str) -> dict:
    sink = {"name": "clock", "actor": "clock", "action": "strike", "system": SYSTEM, "binding": [{"name": "often"}]}
    bindings = {"sources": [{"name": "often", "expr": expression}], "sinks": [sink]}
    return resource("Activator", "clock", activator={"type": "Cron"}, bindings=bindings)


async def create(bed: Bed, *others: dict, replicas: int = 3) -> None:
    await bed.install_controller()
    await bed.apply(host(replicas=replicas), *others)
    await bed.ready("shop", nodes=replicas, voters=min(replicas, 3))
    await bed.use_client_secret(SYSTEM)


async def scale(bed: Bed, replicas: int, name: str = "shop") -> None:
    await bed.kubectl("scale", f"actorhost/{name}", f"--replicas={replicas}")


async def kill_controller_during_a_retirement(bed: Bed) -> None:
    async def is_retiring() -> bool:
        return bool((await entries(bed.plane, SYSTEM, "configmaps", f"{SYSTEM}-voters"))["retiring"])

    await bed.until("a voter is being retired; the controller is killed", is_retiring)
    bed.kubelet.pod("crdtmesh-controller").mains[0].send(signal.SIGKILL)


async def invoke(service: str, actor: str, action: str) -> object:
    async with Client(f"tls:{service}:9980") as client:
        return await client.invoke(SYSTEM, actor, action)


async def schedules() -> list[str]:
    async with Client(f"tls:{SERVICE}:9980") as client:
        return [call.times for call in await client.kept_calls() if call.kind == "schedule" and call.times]


async def is_gone(bed: Bed, plural: str, name: str) -> None:
    async def check() -> bool:
        return await bed.resource(plural, name) is None

    await bed.until(f"{name} is gone", check)


async def short(bed: Bed) -> None:
    """Create, bad input, a schedule, scaling from three pods to one with a killed controller, and deletion."""
    await create(bed, activator("*/2 * * * * ?"))
    bed.say(await bed.kubectl("get", "actorhosts"))
    await check_isolation(bed)
    async with bed.load(SERVICE, SYSTEM):
        await check_bad_input(bed)
        await check_activator(bed)
        await scale(bed, 1)
        await kill_controller_during_a_retirement(bed)
        await bed.ready("shop", nodes=1, voters=1)
    assert [("actorhost", 0), ("sidecar", 0)] == next(p for p in bed.kubelet.pods.values() if p.name == "shop-0").exits

    await bed.kubectl("delete", "actorsystem,actorhost", "--all", "--wait=false")
    await is_gone(bed, "actorsystems", SYSTEM)
    assert {f"{SYSTEM}-authority", f"{SYSTEM}-store"} == (await bed.names(SYSTEM, "secrets")).keys()
    assert 3 == len(await bed.names(SYSTEM, "persistentvolumeclaims"))
    assert not await bed.names(SYSTEM, "pods")
    assert not await bed.names(SYSTEM, "services")


async def check_isolation(bed: Bed) -> None:
    """The application reaches its node without credentials and sees no keys. Everybody else needs the token."""
    pod = bed.kubelet.pod("shop-0")
    script = "import urllib.request as r; print(r.urlopen('http://127.0.0.1:9001/metrics').status)"
    assert (0, "200\n") == await pod.execute(pod.mains[0], "python", "-c", script)
    outside = script.replace("'http://127.0.0.1:9001/metrics'", f"'https://{pod.address}:9001/metrics', context=any")
    outside = f"import ssl; any = ssl._create_unverified_context(); {outside}"
    assert "HTTP Error 401" in (await pod.execute(pod.mains[0], "python", "-c", outside))[1]
    spawn_sdks = ("-m", "tests.conformance", "--address", "127.0.0.1:9001", "--only", "a call with this SDK")
    assert (0, "6 of 6 cases passed\n") == await pod.execute(pod.mains[0], "python", *spawn_sdks)
    assert 0 != (await pod.execute(pod.mains[0], "ls", "/identity"))[0]
    _, files = await pod.execute(pod.sidecars[0], "ls", "/identity")
    assert "shop-0.pem" in files
    assert "authority.key" not in files

    bed.use_credentials((bed.plane.folder / "authority.pem").read_bytes(), "")
    try:
        await invoke(SERVICE, "till", "version")
    except Forbidden:
        bed.say("a client without the token is refused")
    else:
        raise AssertionError("a client without the token was let in")
    await bed.use_client_secret(SYSTEM)


async def check_bad_input(bed: Bed) -> None:
    pods = await bed.names(SYSTEM, "pods")
    secret = {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "absent", "key": "key"}}}
    for container, reason, text in (
        ({"imagePulPolicy": "Always"}, "Unsupported", "did you mean 'imagePullPolicy'"),
        ({"env": [secret]}, "MissingSecret", "no Secret absent"),
        ({"resources": {"limits": {"cpu": "-1"}}}, "Invalid", "resources.limits[cpu]"),
        ({"securityContext": {"runAsUser": 0}}, "Invalid", "PodSecurity"),
    ):
        await bed.apply(host(image="example.com/shop:2", container=container))
        await bed.reports("actorhosts", "shop", "Accepted", reason, text)
    await bed.apply(host(container={"taskActors": [{"actorName": "till"}]}))
    await bed.reports("actorhosts", "shop", "FullySupported", "FieldsIgnored", "spec.host.taskActors")
    await bed.apply(resource("ActorSystem", SYSTEM, statestore={"type": "Postgres", "credentialsSecretRef": "absent"}))
    await bed.reports("actorsystems", SYSTEM, "Accepted", "MissingSecret", "no Secret absent")
    await bed.apply(resource("ActorSystem", SYSTEM), host())
    await bed.ready("shop", nodes=3, voters=3)

    assert pods == await bed.names(SYSTEM, "pods")
    assert "no Secret absent" in await bed.kubectl("get", "events", "--field-selector=type=Warning")


async def check_activator(bed: Bed) -> None:
    async def has_struck() -> bool:
        async with Client(f"tls:{SERVICE}:9980") as client:
            return await client.counter(SYSTEM, "clock").get() >= 2

    async def has(*expected: str) -> bool:
        return list(expected) == await schedules()

    await bed.until("the activator's schedule calls the actor", has_struck)
    before = await schedules()
    await bed.apply(activator("61 * * * *"))
    await bed.reports("activators", "clock", "Accepted", "Invalid", "spec.bindings.sources[0]")
    assert await has(*before)
    await bed.apply(activator("0 6 * * *"))
    await bed.until("the changed schedule has replaced the old one", lambda: has("0 6 * * * UTC"))
    await bed.kubectl("delete", "activator", "clock")
    await bed.until("the deleted activator's schedule is gone", has)


async def lifecycle(bed: Bed) -> None:
    """Scaling from 3 to 5 to 1 to 3, a new image and an eviction, with two restarts of the controller."""
    await create(bed)
    async with bed.load(SERVICE, SYSTEM):
        await scale(bed, 5)
        await bed.ready("shop", nodes=5, voters=3)
        await scale(bed, 1)
        await kill_controller_during_a_retirement(bed)
        await bed.ready("shop", nodes=1, voters=1)
        await scale(bed, 3)
        await bed.ready("shop", nodes=3, voters=3)

        await bed.apply(host(image="example.com/shop:2"))
        await bed.reports("actorhosts", "shop", "Ready", "Progressing", "1 of 3 pods")
        assert await bed.evict("crdtmesh-system", bed.kubelet.pod("crdtmesh-controller").name)
        await bed.ready("shop", nodes=3, voters=3)
        assert "2" == await invoke(SERVICE, "till", "version")

        await evict_one_but_not_two(bed, SYSTEM, "shop")
        await bed.ready("shop", nodes=3, voters=3)


async def evict_one_but_not_two(bed: Bed, namespace: str, name: str) -> None:
    evicted = bed.kubelet.pod(f"{name}-0")
    await bed.until("a pod is evicted", lambda: bed.evict(namespace, f"{name}-0"))
    assert not await bed.evict(namespace, f"{name}-1")

    async def is_back() -> bool:
        pod = bed.kubelet.pod(f"{name}-0")
        return pod is not evicted and all(each.is_ready for each in (*pod.sidecars, *pod.mains))

    await bed.until("the evicted pod is back", is_back)


async def hosts(bed: Bed) -> None:
    """Voters move between the hosts of a system, also after a host is gone. Then renewal and autoscaling."""
    await create(bed, resource("ActorSystem", SYSTEM, statestore={"encrypted": True}), replicas=1)
    embedded = host("kiosk", "example.com/shop-embedded:3", container={"embedded": True}, replicas=2)
    await bed.apply(embedded)
    await bed.ready("kiosk", nodes=2, voters=2)
    async with bed.load(f"kiosk.{SYSTEM}", SYSTEM):
        await bed.apply(host(image="example.com/typo", replicas=1))
        await bed.reports("actorhosts", "shop", "Ready", "PodFailing", "ImagePullBackOff")
        await bed.apply(host(replicas=1))
        await bed.ready("shop", nodes=1, voters=1)
        await bed.kubectl("delete", "actorhost", "shop", "--wait=false")
        await is_gone(bed, "actorhosts", "shop")
        await bed.ready("kiosk", nodes=2, voters=2)
    sold = await invoke(f"kiosk.{SYSTEM}", "till", "sell")

    await bed.kubectl("delete", "actorhost", "kiosk", "--wait=false")
    await is_gone(bed, "actorhosts", "kiosk")
    await bed.apply(host("stall", replicas=1, autoscaler={"min": 1, "max": 3}))
    await bed.ready("stall", nodes=1, voters=1)
    assert sold + 1 == await invoke(f"stall.{SYSTEM}", "till", "sell"), "the new host has the deleted host's state"

    await check_renewal(bed, "stall")
    # Without a metrics server an autoscaler enforces only its bounds.
    await bed.apply(host("stall", replicas=1, autoscaler={"min": 2, "max": 3}))

    async def is_scaled() -> bool:
        return 2 == (await bed.resource("actorhosts", "stall"))["spec"]["replicas"]

    await bed.until("the autoscaler has scaled the ActorHost", is_scaled)
    await bed.ready("stall", nodes=2, voters=2)
    await scale(bed, 3, "stall")
    await bed.ready("stall", nodes=3, voters=3)
    await bed.kubectl("patch", "actorhost", "stall", "--type=merge", "--patch", '{"spec": {"autoscaler": {"max": 2}}}')
    await bed.until("the autoscaler has scaled the ActorHost down", is_scaled)
    await bed.ready("stall", nodes=2, voters=2)


async def check_renewal(bed: Bed, name: str) -> None:
    """Replaces a node's certificate with an old one. The controller renews it, and the running node loads it."""
    secret, key, now = f"{name}-node-identity", f"{name}-0.pem", dt.datetime.now(dt.UTC)
    authority, client = [await entries(bed.plane, SYSTEM, "secrets", f"{SYSTEM}-{n}") for n in ("authority", "client")]
    keys = credentials.Keys(authority, client, client)
    old = credentials.identity_files(SYSTEM, name, 1, keys, {}, now=now - dt.timedelta(days=300))[key]
    first = (await entries(bed.plane, SYSTEM, "secrets", secret))[key]
    change = {"data": {key: base64.b64encode(old).decode()}}
    await bed.plane.request("PATCH", f"/api/v1/namespaces/{SYSTEM}/secrets/{secret}", change)

    async def is_renewed() -> bool:
        renewed = (await entries(bed.plane, SYSTEM, "secrets", secret))[key]
        async with Client(f"tls:{name}.{SYSTEM}:9980") as node:
            in_use = (await node.status()).security.certificate_ends_s
        return renewed not in (old, first) and in_use == int(expiry(renewed).timestamp())

    await bed.until("the node runs with a renewed certificate", is_renewed)


async def faults(bed: Bed) -> None:
    """Objects that others create, edit and delete. Then a system that is stopped and started again."""
    await create(bed)
    pods, pod = await bed.names(SYSTEM, "pods"), bed.kubelet.pod("shop-0")
    assert "shop-2" in (await pod.execute(pod.sidecars[0], "crdtmesh", "status"))[1]
    sold = await invoke(SERVICE, "till", "sell")

    await bed.kubectl("create", "service", "clusterip", "taken", "--tcp=80", "-n", SYSTEM)
    await bed.apply(host("taken"))
    await bed.reports("actorhosts", "taken", "Accepted", "Conflict", f"Service {SYSTEM}/taken")
    await bed.kubectl("delete", "actorhost", "taken")
    assert "taken" in await bed.names(SYSTEM, "services")

    path = f"/api/v1/namespaces/{SYSTEM}/secrets"
    backup = await bed.plane.get(f"{path}/{SYSTEM}-authority")
    await bed.kubectl("delete", "secret", f"{SYSTEM}-authority", f"{SYSTEM}-client", "-n", SYSTEM)
    await bed.reports("actorhosts", "shop", "Accepted", "MissingSecret", f"{SYSTEM}-authority is missing")
    del backup["metadata"]["resourceVersion"]
    await bed.plane.request("POST", path, backup)
    await bed.kubectl("delete", "service/shop", f"configmap/{SYSTEM}-voters", "-n", SYSTEM, "--ignore-not-found")
    await bed.kubectl("annotate", "actorhost", "shop", "example.com/touched=yes")
    await bed.ready("shop", nodes=3, voters=3)

    async def is_revoked() -> bool:
        try:
            await invoke(SERVICE, "till", "version")
        except CallError as error:
            return isinstance(error, Forbidden)
        return False

    await bed.until("the Service is back, and the deleted client token is refused", is_revoked)
    assert pods == await bed.names(SYSTEM, "pods")

    await scale(bed, 0)
    await bed.ready("shop", nodes=0, voters=0)
    await scale(bed, 3)
    await bed.ready("shop", nodes=3, voters=3)
    await bed.use_client_secret(SYSTEM)
    assert sold + 1 == await invoke(SERVICE, "till", "sell")

    everything = ("get", "crdtmesh,secrets,configmaps,statefulsets,services,pdb", "-n", SYSTEM, "-o", "json")
    await asyncio.sleep(5)
    before = await bed.kubectl(*everything)
    await asyncio.sleep(RESYNC_S + 5)
    assert before == await bed.kubectl(*everything)
    assert "pass_failed" not in (bed.kubelet.pod("crdtmesh-controller").folder / "controller.log").read_text()
    bed.say("an idle controller has written nothing")


async def crdtmesh(*arguments: str, given: str = "") -> str:
    command = [sys.executable, "-m", "crdtmesh", *arguments]
    done = await asyncio.to_thread(subprocess.run, command, input=given, stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout


async def has_ready_pods(bed: Bed, namespace: str, name: str, count: int) -> None:
    async def check() -> bool:
        found = await bed.plane.get(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}")
        status = found["status"]
        counts = {status.get(key) for key in ("replicas", "readyReplicas", "updatedReplicas")}
        return status.get("observedGeneration") == found["metadata"]["generation"] and counts == {count}

    await bed.until(f"{name} has {count} ready pods", check)


async def rendered(bed: Bed) -> None:
    """The output of `crdtmesh controller render`, without a controller."""
    for version in "12":
        given = json.dumps(host(image=f"example.com/shop:{version}"))
        keys = str(bed.plane.folder / "keys")
        await bed.apply(await crdtmesh("controller", "render", "-", "--secrets", keys, given=given))
        await has_ready_pods(bed, SYSTEM, "shop", 3)
        await bed.use_client_secret(SYSTEM)
        async with bed.load(SERVICE, SYSTEM):
            pass
        assert version == await invoke(SERVICE, "till", "version")


async def manifests(bed: Bed) -> None:
    """`cluster.yaml` with an eviction, a rolling restart and scaling; then `one-node.yaml`, started twice."""
    identity = bed.plane.folder / "identity"
    where = ("--identity-dir", str(identity))
    await crdtmesh("certs", "init", *where)
    for number in range(5):
        await crdtmesh("certs", "issue", f"crdtmesh-{number}", *where)
    token = await crdtmesh("tokens", "issue", "app", "--role", "client", *where)
    files = ("authority.pem", "gossip.keys", "cluster.secret", "tokens.json", "nodes")
    await bed.kubectl("create", "secret", "generic", "crdtmesh", *(f"--from-file={identity / name}" for name in files))
    await bed.apply((DEPLOY / "cluster.yaml").read_text())
    await has_ready_pods(bed, "default", "crdtmesh", 3)
    bed.use_credentials((identity / "authority.pem").read_bytes(), token)
    async with bed.load("crdtmesh.default", "shop", has_actors=False):
        await evict_one_but_not_two(bed, "default", "crdtmesh")
        await bed.kubectl("rollout", "restart", "statefulset/crdtmesh")
        await has_ready_pods(bed, "default", "crdtmesh", 3)
        for count in (5, 3):
            bounds = json.dumps({"spec": {"minReplicas": count, "maxReplicas": count}})
            await bed.kubectl("patch", "hpa", "crdtmesh", "--patch", bounds)
            await has_ready_pods(bed, "default", "crdtmesh", count)
    await bed.kubectl("delete", "-f", str(DEPLOY / "cluster.yaml"))

    await bed.apply((DEPLOY / "one-node.yaml").read_text())
    for _ in range(2):
        await bed.kubectl("rollout", "status", "deployment/crdtmesh", "--timeout=200s")
        await bed.kubectl("rollout", "restart", "deployment/crdtmesh")
    bed.say("one-node.yaml has started twice on its volume")


async def connected(bed: Bed) -> None:
    def system(name: str, enabled: str, **more: object) -> dict:
        return resource("ActorSystem", name, externalInvocation={"enabled": enabled, **more})

    async def outcome() -> str:
        async with Client(f"tls:{SERVICE}:9980") as client:
            try:
                await client.invoke("office", "till", "sell")
            except CallError as error:
                return str(error)
        return "served"

    async def has_outcome(text: str) -> bool:
        return text in await outcome()

    books = host("books", replicas=1)
    books["metadata"]["annotations"] = {"spawn-eigr.io/actor-system": "office"}
    await create(bed, system(SYSTEM, "true", systems=["office"]), system("office", "true"), books, replicas=1)
    await bed.until("a call reaches the other system", lambda: has_outcome("served"))
    await bed.apply(system("office", "false"))
    await bed.until("opting out withdraws the credentials", lambda: has_outcome("office.token can't be read"))


SCENARIOS = {each.__name__: each for each in (short, lifecycle, hosts, faults, rendered, manifests, connected)}

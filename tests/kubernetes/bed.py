"""The test bed as scenarios use it: a cluster in a network namespace of its own, and a client that keeps writing."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import socket
import subprocess
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

from crdtmesh.sdk import CallError, Client
from tests.kubernetes.control_plane import ADDRESS, BRIDGE, ROOT, ControlPlane
from tests.kubernetes.kubelet import Kubelet
from tests.kubernetes.volumes import entries

DEPLOY = ROOT / "deploy" / "kubernetes"
# Generous, because a step starts several Python processes on a machine that may be busy.
STEP_TIMEOUT_S = 180


class Bed:
    def __init__(self, plane: ControlPlane, kubelet: Kubelet) -> None:
        self.plane = plane
        self.kubelet = kubelet
        self.kubectl = plane.kubectl
        self._began_s = time.monotonic()

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self._began_s:6.1f} s  {text}", flush=True)

    async def apply(self, *documents: dict | str) -> None:
        text = "\n---\n".join(each if isinstance(each, str) else json.dumps(each) for each in documents)
        await self.kubectl("apply", "--validate=strict", "-f", "-", given=f"---\n{text}")

    async def until(self, what: str, check: Callable[[], Awaitable[object]]) -> None:
        deadline_s = time.monotonic() + STEP_TIMEOUT_S
        while not await check():
            assert time.monotonic() < deadline_s, f"timed out: {what}"
            await asyncio.sleep(0.3)
        self.say(what)

    async def install_controller(self) -> None:
        await self.apply((DEPLOY / "controller.yaml").read_text())
        await self.kubectl("wait", "--for=condition=Established", "crd", "--all")

    async def resource(self, plural: str, name: str) -> dict | None:
        return await self.plane.get(f"/apis/spawn-eigr.io/v1/{plural}/{name}")

    async def condition(self, plural: str, name: str, kind: str) -> dict:
        """A condition that refers to the resource's latest spec; empty if there is none."""
        found = await self.resource(plural, name) or {}
        current = (each for each in found.get("status", {}).get("conditions", ()) if each["type"] == kind)
        return next((each for each in current if each["observedGeneration"] == found["metadata"]["generation"]), {})

    async def ready(self, host: str, *, nodes: int, voters: int) -> None:
        async def is_ready() -> bool:
            if (await self.condition("actorhosts", host, "Ready")).get("status") != "True":
                return False
            status = (await self.resource("actorhosts", host))["status"]
            return (nodes, nodes, voters) == (status["replicas"], status["readyNodes"], status["voters"])

        await self.until(f"{host} is ready with {nodes} nodes and {voters} voters", is_ready)

    async def reports(self, plural: str, name: str, kind: str, reason: str, text: str) -> None:
        async def is_reported() -> bool:
            found = await self.condition(plural, name, kind)
            return (found.get("status"), found.get("reason")) == ("False", reason) and text in found["message"]

        await self.until(f"{name} reports {reason}: {text}", is_reported)

    async def names(self, namespace: str, plural: str) -> dict[str, str]:
        """The uids of the objects of a core kind, by name."""
        found = await self.plane.get(f"/api/v1/namespaces/{namespace}/{plural}")
        return {each["metadata"]["name"]: each["metadata"]["uid"] for each in found["items"]}

    async def evict(self, namespace: str, pod: str) -> bool:
        """Asks for an eviction, as `kubectl drain` does. Returns False if the disruption budget refuses it."""
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        status, found = await self.plane.request("POST", f"/api/v1/namespaces/{namespace}/pods/{pod}/eviction", body)
        assert status in (201, 429), found
        return status == 201

    def use_credentials(self, authority: bytes, token: str) -> None:
        (self.plane.folder / "authority.pem").write_bytes(authority)
        os.environ.update(CRDTMESH_AUTHORITY=str(self.plane.folder / "authority.pem"), CRDTMESH_TOKEN=token)

    async def use_client_secret(self, system: str) -> None:
        files = await entries(self.plane, system, "secrets", f"{system}-client")
        self.use_credentials(files["authority.pem"], files["token"].decode())

    @contextlib.asynccontextmanager
    async def load(self, service: str, system: str, *, has_actors: bool = True) -> AsyncIterator[None]:
        """Writes through a Service during the block, then checks that every acknowledged write is there."""
        async with Client(f"tls:{service}:9980") as client:
            load = Load(client, system, has_actors=has_actors)
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(load.write()), group.create_task(load.decide())]
                yield
                await self.until("the load is served again", load.progress())
                for task in tasks:
                    task.cancel()
            await self.until("every acknowledged write is there", load.is_complete)
            self.say(load.summary())


class Load:
    """Two writers. One adds to a set at the level `local`, and the other counts by majority decisions."""

    def __init__(self, client: Client, system: str, *, has_actors: bool) -> None:
        self._client = client
        self._system = system
        self._has_actors = has_actors
        self._key = f"written-{time.time_ns()}"
        self._written: set[int] = set()
        self._counts: list[int] = []
        self._errors: Counter[str] = Counter()
        self._longest_gap_s = 0.0

    async def write(self) -> None:
        for number in itertools.count():
            with self._counting_errors():
                await self._client.set(self._system, self._key).add(number)
                self._written.add(number)
            await asyncio.sleep(0.05)

    async def decide(self) -> None:
        last_s, unknown = time.monotonic(), 0
        while True:
            unknown += 1
            with self._counting_errors():
                count = await self._next_count()
                # A lost increment would repeat a number, and one that was applied twice would skip one.
                assert not self._counts or 0 < count - self._counts[-1] <= unknown, (self._counts[-3:], count, unknown)
                self._counts.append(count)
                self._longest_gap_s = max(self._longest_gap_s, time.monotonic() - last_s)
                last_s, unknown = time.monotonic(), 0
            await asyncio.sleep(0.1)

    async def _next_count(self) -> int:
        if self._has_actors:
            return await self._client.invoke(self._system, "till", "sell")
        counter = self._client.counter(self._system, "sold", read="majority", write="majority")
        await counter.increment()
        return await counter.get()

    def progress(self) -> Callable[[], Awaitable[bool]]:
        """Returns a check that both writers have succeeded again."""
        written, counted = len(self._written), len(self._counts)

        async def has_progressed() -> bool:
            return len(self._written) > written and len(self._counts) > counted

        return has_progressed

    async def is_complete(self) -> bool:
        return self._written <= set(await self._client.set(self._system, self._key).get())

    def summary(self) -> str:
        return (
            f"{len(self._written)} local and {len(self._counts)} majority writes acknowledged, none lost; "
            f"longest gap between majority writes {self._longest_gap_s:.1f} s; failed calls: {dict(self._errors)}"
        )

    @contextlib.contextmanager
    def _counting_errors(self):
        try:
            yield
        except CallError as error:
            self._errors[f"{type(error).__name__} ({error.outcome})"] += 1


@contextlib.asynccontextmanager
async def running(folder: Path) -> AsyncIterator[Bed]:
    """Starts the cluster. The process must be the first of new network, mount and process namespaces."""
    assert 1 == os.getpid(), "run the scenarios with `python -m tests.kubernetes`"
    assert not any(Path("/proc/net/route").read_text().splitlines()[1:]), "this network namespace is in use"
    assert BRIDGE not in dict(socket.if_nameindex()).values()
    commands = f"link set lo up\nlink add {BRIDGE} address 02:00:00:00:00:01 type bridge\n"
    commands += f"address add {ADDRESS}/16 dev {BRIDGE}\nlink set {BRIDGE} up\n"
    await asyncio.to_thread(subprocess.run, ["ip", "-batch", "-"], input=commands, text=True, check=True)
    plane = ControlPlane(folder)
    kubelet = Kubelet(plane)
    bed = Bed(plane, kubelet)
    await asyncio.to_thread(
        subprocess.run, ["mount", "--bind", kubelet.hosts_file("default"), "/etc/hosts"], check=True
    )
    await plane.start()
    bed.say("the control plane is ready")
    async with contextlib.aclosing(plane), asyncio.TaskGroup() as group:
        task = group.create_task(kubelet.run())
        try:
            yield bed
        except Exception:
            print(await plane.kubectl("get", "pods,events,statefulsets", "--all-namespaces"), flush=True)
            with contextlib.suppress(Exception):
                print(await plane.kubectl("get", "crdtmesh", "-o", "wide"), flush=True)
            raise
        finally:
            task.cancel()

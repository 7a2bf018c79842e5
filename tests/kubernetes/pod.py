"""One pod of the kubelet stand-in: its network, its containers as processes, probes, status and termination.

The order is the real kubelet's. Sidecars start first, each after the previous one has passed its startup probe. At
termination all `preStop` hooks begin at once; a main container gets SIGTERM when its hook has ended, and the sidecars
get it in reverse order after all main containers have exited. SIGKILL follows at the end of the grace period.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime as dt
import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import aiohttp

from tests.kubernetes.control_plane import ADDRESS, BRIDGE, PORT, ROOT, ControlPlane
from tests.kubernetes.images import IMAGES
from tests.kubernetes.volumes import NotAvailable, Volumes, entries

SYSTEM_FOLDERS = ("/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc", "/dev", "/proc", "/sys")
# The real kubelet restarts at once, then after 10 s, 20 s and so on.
RESTART_DELAYS_S = (0.0, 3.0, 6.0)


def now() -> str:
    return f"{dt.datetime.now(dt.UTC):%Y-%m-%dT%H:%M:%SZ}"


class Container:
    def __init__(self, spec: dict) -> None:
        self.spec = spec
        self.name = spec["name"]
        self.process: asyncio.subprocess.Process | None = None
        self.state: dict = {"waiting": {"reason": "PodInitializing"}}
        self.started = asyncio.Event()
        self.is_ready = False
        self.restarts = 0

    def status(self) -> dict:
        state = {"waiting": None, "running": None, "terminated": None, **self.state}
        found = {"name": self.name, "image": self.spec["image"], "imageID": "", "state": state}
        return {**found, "ready": self.is_ready, "started": self.started.is_set(), "restartCount": self.restarts}

    def send(self, number: int) -> None:
        """Sends SIGTERM to the container's first process, and SIGKILL to all of its processes."""
        if self.process is None:
            return
        first = self.process.pid
        # /proc shows only the test bed's processes, and those of a container share a session.
        others = [int(name) for name in os.listdir("/proc") if name.isdecimal()] if number == signal.SIGKILL else []
        for pid in {first, *others}:
            with contextlib.suppress(ProcessLookupError):
                if first in (pid, os.getsid(pid)):
                    os.kill(pid, number)


class Pod:
    """Attributes:
    deleted: set when the pod is to end.
    exits: name and exit code of each container that ended during the termination, in order.
    """

    def __init__(self, plane: ControlPlane, pod: dict, number: int, hosts_file: Path) -> None:
        self._plane = plane
        self._pod = pod
        self._number = number
        self._hosts_file = hosts_file
        self.name, self.namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
        self.address = f"10.77.{1 + number // 250}.{1 + number % 250}"
        self.folder = plane.folder / "pods" / f"{number:03}-{self.name}"
        self._path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self._volumes = Volumes(plane, pod, self.folder)
        self.sidecars = [Container(each) for each in pod["spec"].get("initContainers", ())]
        self.mains = [Container(each) for each in pod["spec"]["containers"]]
        assert all(each.spec.get("restartPolicy") == "Always" for each in self.sidecars), "only sidecars are supported"
        self.deleted = asyncio.Event()
        self.exits: list[tuple[str, int]] = []
        self._changed = asyncio.Event()
        self._network = ""

    async def run(self) -> None:
        (self.folder / "root").mkdir(parents=True)
        holder = await self._make_network()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self._report()), group.create_task(self._start())]
            await self.deleted.wait()
            await self._terminate()
            for task in tasks:
                task.cancel()
        holder.kill()
        await holder.wait()
        body = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._pod["metadata"]["uid"]}}
        await self._plane.request("DELETE", self._path, body)

    async def execute(self, container: Container, *command: str) -> tuple[int, str]:
        """Runs a further command in a container."""
        process = await self._spawn(container, list(command), subprocess.PIPE)
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    async def _make_network(self) -> asyncio.subprocess.Process:
        inside = f"ip link set lo up && ip address add {self.address}/16 dev eth0 && ip link set eth0 up"
        script = f"echo; read _; {inside} && echo && exec sleep infinity"
        holder = await asyncio.create_subprocess_exec(
            "unshare", "--net", "sh", "-c", script, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        await holder.stdout.readline()
        link = f"pod{self._number}"
        commands = f"link add {link} type veth peer name eth0 netns {holder.pid}\nlink set {link} master {BRIDGE} up\n"
        await asyncio.to_thread(subprocess.run, ["ip", "-batch", "-"], input=commands, text=True, check=True)
        holder.stdin.write(b"\n")
        assert await holder.stdout.readline()
        self._network = f"/proc/{holder.pid}/ns/net"
        return holder

    async def _start(self) -> None:
        while True:
            with contextlib.suppress(NotAvailable):
                await self._volumes.mount()
                break
            await asyncio.sleep(0.5)
        async with asyncio.TaskGroup() as group:
            for container in (*self.sidecars, *self.mains):
                group.create_task(self._keep_running(container))
                if container in self.sidecars:
                    await container.started.wait()
            while True:
                await asyncio.sleep(3)
                with contextlib.suppress(NotAvailable):
                    await self._volumes.refresh()

    async def _keep_running(self, container: Container) -> None:
        if (image := IMAGES.get(container.spec["image"])) is None:
            self._set(container, {"waiting": {"reason": "ImagePullBackOff"}})
            return
        spec = container.spec
        command = spec["command"] + spec.get("args", []) if "command" in spec else None
        command = command or image.entrypoint + spec.get("args", image.arguments)
        while not self.deleted.is_set():
            try:
                with (self.folder / f"{container.name}.log").open("ab") as log:
                    container.process = await self._spawn(container, command, log)
            except NotAvailable:
                self._set(container, {"waiting": {"reason": "CreateContainerConfigError"}})
                await asyncio.sleep(1)
                continue
            if self.deleted.is_set():
                container.send(signal.SIGKILL)
            self._set(container, {"running": {"startedAt": now()}})
            probing = asyncio.create_task(self._probe(container))
            try:
                code = await container.process.wait()
            finally:
                probing.cancel()
            container.send(signal.SIGKILL)
            container.process = None
            delay_s = RESTART_DELAYS_S[min(container.restarts, len(RESTART_DELAYS_S) - 1)]
            is_looping = delay_s and not self.deleted.is_set()
            self._set(
                container,
                {"waiting": {"reason": "CrashLoopBackOff"}} if is_looping else {"terminated": {"exitCode": code}},
            )
            await asyncio.sleep(delay_s)
            container.restarts += 1

    def _set(self, container: Container, state: dict) -> None:
        container.state, container.is_ready = state, False
        self._changed.set()

    async def _spawn(self, container: Container, command: list[str], output: object) -> asyncio.subprocess.Process:
        security = {**self._pod["spec"].get("securityContext", {}), **container.spec.get("securityContext", {})}
        programs = dict.fromkeys(
            (*SYSTEM_FOLDERS, str(ROOT), sys.base_prefix, sys.prefix, str(self._plane.folder / "bin"))
        )
        mounts = [(path, path, path not in ("/dev", "/proc", "/sys")) for path in programs if os.path.exists(path)]
        mounts.append((str(self._hosts_file), "/etc/hosts", True))
        own = sorted(container.spec.get("volumeMounts", ()), key=lambda each: each["mountPath"])
        mounts += [(str(self._volumes.paths[each["name"]]), each["mountPath"], each.get("readOnly")) for each in own]
        spec = {
            "network": self._network,
            "root": str(self.folder / "root"),
            "mounts": mounts,
            "folder": IMAGES[container.spec["image"]].folder,
            "user": security["runAsUser"],
            "groups": [security["fsGroup"]] if "fsGroup" in security else [],
            "command": command,
            "environment": await self._environment(container),
        }
        return await asyncio.create_subprocess_exec(
            *(sys.executable, "-I", "-S", Path(__file__).with_name("container.py"), json.dumps(spec)),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )

    async def _environment(self, container: Container) -> dict[str, str]:
        """Resolves the variables. Like the real kubelet, it does so again at each start of a container."""
        found = {}
        for source in container.spec.get("envFrom", ()):
            plural, key = ("secrets", "secretRef") if "secretRef" in source else ("configmaps", "configMapRef")
            files = await entries(self._plane, self.namespace, plural, source[key]["name"])
            found |= {name: value.decode() for name, value in files.items()}
        for variable in container.spec.get("env", ()):
            source = variable.get("valueFrom", {})
            value = re.sub(r"\$\((\w+)\)", lambda match: found.get(match[1], match[0]), variable.get("value", ""))
            if "fieldRef" in source:
                value = {"metadata.name": self.name, "status.podIP": self.address}[source["fieldRef"]["fieldPath"]]
            for key, plural in (("secretKeyRef", "secrets"), ("configMapKeyRef", "configmaps")):
                if key in source:
                    files = await entries(self._plane, self.namespace, plural, source[key]["name"])
                    value = files[source[key]["key"]].decode()
            found[variable["name"]] = value
        return {
            "PATH": f"{Path(sys.executable).parent}:{self._plane.folder / 'bin'}:/usr/bin:/bin",
            "KUBERNETES_SERVICE_HOST": ADDRESS,
            "KUBERNETES_SERVICE_PORT": str(PORT),
            "TINI_SUBREAPER": "1",  # containers have no process namespace here
            "RESOLV_MULTI": "on",  # a name in the hosts file has all of its addresses, as in DNS
            **IMAGES[container.spec["image"]].environment,
            **found,
        }

    async def _probe(self, container: Container) -> None:
        """Runs the startup probe, then the readiness probe. Liveness is not probed: the machine may be busy."""
        while not await self._passes(container, "startupProbe"):  # noqa: ASYNC110 - probes poll
            await asyncio.sleep(0.5)
        container.started.set()
        while True:
            is_ready = await self._passes(container, "readinessProbe")
            if is_ready != container.is_ready:
                container.is_ready = is_ready
                self._changed.set()
            await asyncio.sleep(3 if is_ready else 0.5)

    async def _passes(self, container: Container, probe: str) -> bool:
        if probe not in container.spec:
            return True
        get = container.spec[probe]["httpGet"]
        ports = {port.get("name"): port["containerPort"] for port in container.spec.get("ports", ())}
        url = f"{get['scheme'].lower()}://{self.address}:{ports.get(get['port'], get['port'])}{get['path']}"
        try:  # the real kubelet does not verify the certificate either
            async with aiohttp.ClientSession() as session, session.get(url, ssl=False) as response:
                return response.status < 400
        except aiohttp.ClientError, TimeoutError:
            return False

    async def _report(self) -> None:
        was_ready, since = False, now()
        while True:
            self._changed.clear()
            is_ready = all(each.is_ready for each in (*self.sidecars, *self.mains))
            was_ready, since = is_ready, since if is_ready == was_ready else now()
            status = {
                "phase": "Running" if any(each.started.is_set() for each in self.mains) else "Pending",
                "podIP": self.address,
                "podIPs": [{"ip": self.address}],
                "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": since}],
                "initContainerStatuses": [each.status() for each in self.sidecars],
                "containerStatuses": [each.status() for each in self.mains],
            }
            code, found = await self._plane.request("PATCH", f"{self._path}/status", {"status": status})
            assert code in (200, 404), found
            await self._changed.wait()

    async def _terminate(self) -> None:
        async def stop(container: Container, after: list[asyncio.Task[None]]) -> None:
            process = container.process
            hook = container.spec.get("lifecycle", {}).get("preStop")
            if process is not None and hook is not None:
                await self.execute(container, *hook["exec"]["command"])
            await asyncio.gather(*after)
            if process is not None:
                container.send(signal.SIGTERM)
                self.exits.append((container.name, await process.wait()))

        stopping = [asyncio.create_task(stop(each, [])) for each in self.mains]
        for sidecar in reversed(self.sidecars):
            stopping.append(asyncio.create_task(stop(sidecar, list(stopping))))
        await asyncio.wait(stopping, timeout=self._pod["spec"]["terminationGracePeriodSeconds"])
        for container in (*self.mains, *self.sidecars):
            container.send(signal.SIGKILL)
        await asyncio.gather(*stopping)

"""Runs the controller: kopf watches the cluster, and each change wakes the worker of the affected system.

kopf's per-object handlers are not used, because voters are chosen for all hosts of a system together, and because
they would store their progress in the users' resources.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, cast

import aiohttp
import kopf

from crdtmesh.controller import names
from crdtmesh.controller.activators import ActivatorPasses
from crdtmesh.controller.api import Access, Api, ApiError
from crdtmesh.controller.hosts import system_of
from crdtmesh.controller.systems import SystemPass
from crdtmesh.errors import ConfigError
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# Changes that arrive together, such as the documents of one file, are handled in one pass.
DEBOUNCE_S: Final = 0.5
# Nodes do not push their status, so they are polled while a change is in progress, at growing intervals.
POLL_S: Final = 1.0
POLL_S_MAX: Final = 15.0
POLL_GROWTH: Final = 1.2
# Catches what is not watched: Secrets, certificates that near their end, and objects that somebody edited.
RESYNC_S: Final = 30.0

HEALTH_PORT: Final = 8080

_IS_NAMESPACED: Final = {"actorsystems": False, "actorhosts": False, "actorhostscales": True, "activators": False}


class Worker:
    """Runs reconciliation passes, one at a time: after each `wake`, and periodically.

    Args:
        run: makes one pass, and returns True if there is nothing left to wait for.
    """

    def __init__(self, subject: str, run: Callable[[], Awaitable[bool]]) -> None:
        self._subject = subject
        self._run = run
        self._woken = asyncio.Event()

    def wake(self) -> None:
        """Requests a reconciliation pass."""
        self._woken.set()

    async def work(self, is_needed: Callable[[], bool] = lambda: True) -> None:
        """Runs reconciliation passes until it is cancelled, or until it is finished and no longer needed."""
        poll_s = POLL_S
        while True:
            await asyncio.sleep(DEBOUNCE_S)
            poll_s = POLL_S if self._woken.is_set() else min(poll_s * POLL_GROWTH, POLL_S_MAX)
            self._woken.clear()
            is_finished = await self._attempt()
            if is_finished and not self._woken.is_set() and not is_needed():
                return
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._woken.wait(), RESYNC_S if is_finished else poll_s - DEBOUNCE_S)

    async def _attempt(self) -> bool:
        try:
            return await self._run()
        except ApiError as error:
            if error.status != 409:  # an object changed during the pass, and the next pass reads it again
                logs.event(_LOG, logging.WARNING, "controller.pass_failed", subject=self._subject, reason=str(error))
        except Exception as error:  # one system's trouble must not stop the others
            logs.event(_LOG, logging.ERROR, "controller.pass_failed", subject=self._subject, exc_info=error)
        return False


class Controller:
    """The workers of all systems, and that of the activators."""

    def __init__(self, api: Api, tasks: asyncio.TaskGroup, *, node_image: str) -> None:
        self._api = api
        self._tasks = tasks
        self._node_image = node_image
        self._workers: dict[str, Worker] = {}
        self._systems: set[str] = set()
        self._activators = Worker("activators", ActivatorPasses(api).run)
        self._running = {tasks.create_task(self._activators.work())}

    def changed(self, kind: str, body: Mapping[str, Any], *, is_deleted: bool) -> None:
        """Wakes the workers that a watched object concerns."""
        if kind in ("activators", "actorsystems"):
            self._activators.wake()
        if kind == "actorsystems":
            system = body["metadata"]["name"]
            (self._systems.discard if is_deleted else self._systems.add)(system)
        elif kind == "actorhosts":
            system = system_of(dict(body))
        elif kind == "activators":
            return
        else:
            system = body["metadata"]["namespace"]
        if system not in self._workers:
            self._workers[system] = Worker(
                system, lambda: SystemPass(self._api, system, node_image=self._node_image).run()
            )
            task = self._tasks.create_task(self._work(system))
            self._running.add(task)
            task.add_done_callback(self._running.discard)
        self._workers[system].wake()

    def stop(self) -> None:
        """Cancels all workers. A reconciliation pass may be interrupted at any point."""
        for task in self._running:
            task.cancel()

    async def _work(self, system: str) -> None:
        await self._workers[system].work(lambda: system in self._systems)
        del self._workers[system]


async def run(environment: Mapping[str, str], *, node_image: str) -> None:
    """Runs the controller until SIGTERM or Ctrl-C.

    Args:
        node_image: the default image of nodes; empty for the image of the controller's own pod.

    Raises:
        ConfigError: the process does not run in a pod, or `node_image` is empty and its own pod is not found.
    """
    access = Access.in_cluster(environment)
    async with aiohttp.ClientSession() as session:
        api = Api(session, access)
        node_image = node_image or await _own_image(api, access, environment)
        await _await_definitions(api)
        logs.event(_LOG, logging.INFO, "controller.started", node_image=node_image)
        async with asyncio.TaskGroup() as tasks:
            controller = Controller(api, tasks, node_image=node_image)
            try:
                await kopf.operator(
                    registry=_registry(controller, access),
                    settings=_settings(),
                    clusterwide=True,
                    standalone=True,
                    identity=cast("Any", names.MANAGER),  # kopf would look up a user name, which a pod may lack
                    liveness_endpoint=f"http://{_health_host(environment)}:{HEALTH_PORT}/healthz",
                )
            finally:
                controller.stop()


async def _await_definitions(api: Api) -> None:
    """Waits until the API server has the controller's resource definitions, and not those of Spawn 1.

    kopf looks for them only at its start, and would then run without watching them.
    """
    logged = ""
    while problem := await _definition_problem(api):
        if problem != logged:
            logged = problem
            logs.event(_LOG, logging.WARNING, "controller.no_definitions", reason=problem)
        await asyncio.sleep(POLL_S)


async def _definition_problem(api: Api) -> str:
    try:
        found = await api.own_resources()
    except ApiError as error:
        return str(error)
    for plural, is_namespaced in _IS_NAMESPACED.items():
        if plural not in found:
            return f"{plural} is not defined"
        if found[plural] != is_namespaced:
            return f"{plural} has the scope of Spawn 1"
    return ""


def _health_host(environment: Mapping[str, str]) -> str:
    address = environment.get("POD_IP", "127.0.0.1")
    return f"[{address}]" if ":" in address else address


async def _own_image(api: Api, access: Access, environment: Mapping[str, str]) -> str:
    name = environment.get("POD_NAME")
    pod = await api.get("Pod", access.read("namespace"), name) if name else None
    if pod is None:
        raise ConfigError("POD_NAME does not name the controller's pod; set the image of nodes by --node-image")
    return str(pod["spec"]["containers"][0]["image"])


def _settings() -> kopf.OperatorSettings:
    settings = kopf.OperatorSettings()
    settings.posting.enabled = False
    settings.scanning.disabled = True  # needs no right to list namespaces or resource definitions
    # A watch whose connection died silently is replaced.
    settings.watching.server_timeout = 300
    settings.watching.client_timeout = 330
    return settings


def _registry(controller: Controller, access: Access) -> kopf.OperatorRegistry:
    registry = kopf.OperatorRegistry()

    async def login(**_: Any) -> kopf.AiohttpSession:
        connector = aiohttp.TCPConnector(ssl=access.tls())
        headers = {"Authorization": f"Bearer {access.read('token')}"}
        session = aiohttp.ClientSession(connector=connector, headers=headers)  # kopf closes it
        return kopf.AiohttpSession(server=access.server, aiohttp_session=session)

    async def changed(*, resource: kopf.Resource, event: kopf.RawEvent, **_: Any) -> None:
        controller.changed(resource.plural, event["object"], is_deleted=event["type"] == "DELETED")

    kopf.on.login(registry=registry)(login)
    for plural in _IS_NAMESPACED:
        kopf.on.event(names.GROUP, "v1", plural, registry=registry)(changed)
    # StatefulSets are watched, and pods are not: a cluster has far fewer of them, and their status follows the pods.
    own = {names.MANAGER_LABEL: names.MANAGER}
    kopf.on.event("apps", "v1", "statefulsets", labels=own, registry=registry)(changed)
    return registry

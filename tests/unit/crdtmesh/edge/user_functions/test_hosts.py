"""A node remembers its user functions across restarts."""

from __future__ import annotations

import asyncio
import ipaddress
from pathlib import Path
from typing import Any

import pytest

from crdtmesh.common.networks import Address
from crdtmesh.edge.user_functions import hosts
from crdtmesh.edge.user_functions.addresses import CallbackPolicy, Unresolved
from crdtmesh.edge.user_functions.hosts import HttpHosts
from crdtmesh.edge.user_functions.registrations import Registrations
from crdtmesh.persistence.node_files import NodeFiles
from tests.unit.crdtmesh.edge.user_functions.host_helpers import Engine, Function, until
from tests.unit.crdtmesh.edge.user_functions.registrations_helpers import request


class Node(Engine):
    def woken(self) -> Node:
        return self

    def register(self, definitions: Any) -> None:
        """Does nothing, as if the node already knew the definitions."""


async def test_unresolvable_user_function_is_called_once_its_name_resolves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hosts, "RESOLVE_PERIOD_S", 0.001)
    has_names = asyncio.Event()

    async def resolve(host: str, port: int) -> list[Address]:
        if not has_names.is_set():
            raise Unresolved("the name server starts later than this node")
        return [ipaddress.ip_address("127.0.0.1")]

    function = Function()
    await function.start()
    Registrations(NodeFiles(tmp_path)).add(f"app:{function.port}", request("shops", till="sell"))
    node: Any = Node()
    policy = CallbackPolicy((), tuple, resolve=resolve)
    found = HttpHosts(
        node,
        policy,
        Registrations(NodeFiles(tmp_path)),
        host="127.0.0.1",
        port=1,
        on_callback=lambda outcome, took_s: None,
    )
    await found.restore()
    await asyncio.sleep(0.01)
    assert not node.is_offered
    has_names.set()
    await until(lambda: node.is_offered)
    await found.close()
    function.stop()

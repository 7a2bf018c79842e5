"""The undocumented names of other packages that the product uses. A new release of such a package may remove one."""

import ast
import inspect
import pkgutil
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

# For each module or class: its undocumented members that we import, read or override.
USED = {
    "aiohttp:BaseConnector": ("_acquired", "_conns", "_create_connection", "_get"),
    "aiohttp.client_proto:ResponseHandler": ("_payload", "abort", "set_exception", "set_response_params", "upgraded"),
    "aiohttp.client_reqrep": ("ConnectionKey",),
    "aiohttp.web:RequestHandler": ("_loop", "_waiter"),
    "aiohttp.web:Server": ("_kwargs", "_loop"),
    "grpc.aio._server": ("server",),
    "psycopg:Connection": ("wait",),
    "pymysql.connections:Connection": ("_sock",),
}


@pytest.mark.parametrize(("owner", "name"), [(owner, name) for owner, names in USED.items() for name in names])
def test_installed_package_has_the_member(owner, name):
    found = pkgutil.resolve_name(owner)
    assert hasattr(found, name) or f"self.{name}" in inspect.getsource(found)


@pytest.mark.slow
def test_each_imported_private_module_is_listed():
    sources = [path for package in ("crdtmesh", "gossip") for path in (ROOT / package).rglob("*.py")]
    imported = {
        node.module
        for path in sources
        if "gen" not in path.parts
        for node in ast.walk(ast.parse(path.read_bytes()))
        if isinstance(node, ast.ImportFrom) and "._" in (node.module or "")
    }
    assert {owner for owner in USED if "._" in owner} == imported

"""The recipe for Django in a concurrent actor serves calls again after its PostgreSQL server has restarted."""

import asyncio
import re
from pathlib import Path

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted

PAGE = (Path(__file__).parents[2] / "docs/guides/recipes.md").read_text()
(RECIPE,) = re.findall(r"Save this as `reports\.py`.*?```python\n(.*?)```", PAGE, re.DOTALL)

SETTINGS = """
DATABASES = {{"default": {{
    "ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": {port}, "NAME": "postgres", "USER": "root",
    "CONN_MAX_AGE": None,
}}}}
"""
CALLS = 20


async def test_calls_succeed_again_after_the_database_has_restarted(servers, tmp_path):
    server = servers("postgresql")
    (tmp_path / "reports.py").write_text(RECIPE)
    (tmp_path / "settings.py").write_text(SETTINGS.format(port=server.port))
    environment = {"PYTHONPATH": str(tmp_path), "DJANGO_SETTINGS_MODULE": "settings"}
    arguments = ("--discovery", "none", "--actors", "reports:system")
    node = LocalNode("office", tmp_path, cluster="django", arguments=arguments, environment=environment)

    async def all_succeed():
        calls = [client.invoke("shop", "reports", "database_time") for _ in range(CALLS)]
        results = await asyncio.gather(*calls, return_exceptions=True)
        return not any(isinstance(result, BaseException) for result in results)

    try:
        await node.start()
        assert await eventually(lambda: hosted([node]))
        async with Client(node.grpc) as client:
            assert await all_succeed()
            server.kill()
            server.start()
            assert not await all_succeed(), "the threads have kept their connections"
            assert await eventually(all_succeed)
    finally:
        await node.kill()

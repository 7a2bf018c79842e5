"""The alert rules and the Grafana dashboard use only metrics that a node exports."""

from __future__ import annotations

import json
import re
from pathlib import Path

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families

from crdtmesh.observability.metrics import Counts, Gauges, Metrics
from crdtmesh.sdk.client.client import Client
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes

yaml = pytest.importorskip("yaml")

MONITORING = Path(__file__).parents[3] / "deploy" / "monitoring"
FAMILY = re.compile(r"^# TYPE (\S+)", re.MULTILINE)
METRIC = re.compile(r"\b(?:crdtmesh|http|process)_[a-z_]+")


async def test_alerts_and_dashboard_use_only_existing_metrics(nodes: Nodes) -> None:
    node = await nodes.start("a")
    async with aiohttp.ClientSession() as session, session.get(f"http://{node.http}/metrics") as response:
        text = await response.text()
    # A counter that first appears with the value 1 shows no increase, so an alert would miss the first alarm.
    assert 'crdtmesh_replication_alarms_total{kind="audit_mismatch"} 0.0' in text
    known = {*FAMILY.findall(text), *FAMILY.findall(of_a_node_in_trouble())}

    (group,) = yaml.safe_load((MONITORING / "alerts.yaml").read_text())["groups"]
    panels = json.loads((MONITORING / "grafana.json").read_text())["panels"]
    asked = [rule["expr"] for rule in group["rules"]] + [
        target["expr"] for panel in panels for target in panel["targets"]
    ]
    names = {name.removesuffix("_bucket") for expression in asked for name in METRIC.findall(expression)}
    assert set() == names - known
    assert len(names) > 15


def of_a_node_in_trouble() -> str:
    """A node that also exports certificate and alarm metrics, which other nodes lack."""
    gauges = Gauges({}, *(0, 0, 0, 0, 0), is_ready=True, stall_worst_s=0.0, certificate_ends_s=1.0)
    counts = Counts(0, {"replication.alarm.replica_id_used_twice": 1})
    metrics = Metrics(node="a", version="1", gauges=lambda: gauges, counts=lambda: counts)
    return metrics.exposition()[1].decode()


async def test_gauges_and_warnings_follow_dead_letters_backlogs_and_gaps(nodes: Nodes) -> None:
    node = await nodes.start("a", "--actors", "tests.e2e.monitored_actors:system")
    async with Client(node.grpc) as client, aiohttp.ClientSession() as session:

        async def has(**wanted: int) -> bool:
            async with session.get(f"http://{node.http}/metrics") as response:
                families = text_string_to_metric_families(await response.text())
            totals = {each.name.removeprefix("crdtmesh_"): sum(row.value for row in each.samples) for each in families}
            return wanted.items() <= totals.items()

        async def warnings() -> str:
            return "\n".join((await client.status()).warnings)

        job = await client.submit("shop", "mail", "send")
        await client.send("shop", "mail", "send", delay=3600)
        await client.create_subscription("shop", "orders", "billing")
        for item in ("milk", "poison", "tea"):
            await client.publish("shop", "orders", item, keep=True)
            await client.invoke("shop", "cart", "put", item)
        assert await eventually(
            lambda: has(work_dead_letters=1, work_delayed=1, consumer_lag_messages=3, projection_lag_events=2)
        )
        assert "1 dead letter for shop/mail send" in await warnings()
        assert "ValueError: no price" in await warnings()
        assert "DEAD LETTERS" in (await crdtmesh("status", endpoint=node.grpc)).out

        await client.drop_calls(job.id)
        assert 0 == (await crdtmesh("actors", "delete", "shop/cart", endpoint=node.grpc)).code
        assert await eventually(lambda: has(work_dead_letters=0, projection_lag_events=0, projection_missed_events=2))
        assert "dead letter" not in await warnings()
        assert "'shop/sales' is incomplete: it has missed 2 events of" in await warnings()

"""A node that was restored from a backup removes no records that the others may have removed and forgotten."""

import pytest

from crdtmesh.replication.streams import layout
from crdtmesh.sdk import CallError
from tests.applications.machines import simulate
from tests.unit.crdtmesh.replication.streams.farm import append, at, follow, idle, stored

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:no handler or program ran")]


async def restore(cluster, node, backup, **settings):
    await cluster.retire(node)
    cluster.put_back(node, backup)
    cluster._simulation.machines[node].disk.files = {}  # `crdtmesh restore` leaves out the list of runs
    cluster.restore(node, **settings)
    await cluster.until(lambda: cluster.is_working(node))


async def require_refusal(soil):
    with pytest.raises(CallError, match="restored from a backup") as refused:
        await soil.trim(all=True)
    assert "not_applied" == refused.value.outcome


@pytest.mark.long
@pytest.mark.stand_in
@pytest.mark.parametrize("nodes", [2, 3])
def test_restored_node_trims_only_after_it_has_caught_up(nodes, monkeypatch):
    monkeypatch.setattr(layout, "MARK_MS", 2 * layout.HOUR_MS)
    monkeypatch.setattr(layout, "SPREAD_MS", layout.HOUR_MS)

    async def scenario(cluster):
        soil = at(cluster, "n1")
        await append(soil, range(5))
        await cluster.client("n2").sync()
        backup = cluster.back_up("n2")
        await soil.trim(all=True)
        cursor = ""
        for _ in range(3):
            await cluster.advance("3h")
            _, cursor, _ = await follow(soil, cursor, 1)
        cluster.partition("n2")
        await restore(cluster, "n2", backup)
        await append(at(cluster, "n2"), [5])
        await cluster.bring_back("n2")
        await cluster.advance("1m")
        await require_refusal(at(cluster, "n2"))
        cluster.heal()
        await cluster.until(lambda: cluster.is_linked("n2"))
        assert 1 == await at(cluster, "n2").trim(all=True)
        numbers, _, missing = await follow(soil, cursor)
        assert 1 == len(numbers) + missing

    simulate(scenario, idle, nodes=nodes)


def test_restored_sole_voter_waits_once_for_a_non_voter_and_not_at_all_without_one():
    async def scenario(cluster):
        await append(at(cluster, "n1"), range(2))
        await restore(cluster, "n1", cluster.back_up("n1"))
        assert 2 == await at(cluster, "n1").trim(all=True)

        cluster.add("n2", votes=False)
        await append(at(cluster, "n1", retention="1m"), [2])
        await cluster.wait(10)
        cluster.partition("n1")
        await restore(cluster, "n1", cluster.back_up("n1"))
        await cluster.advance("3m")
        await require_refusal(at(cluster, "n1"))
        assert [2] == await stored(at(cluster, "n1"))
        cluster.heal()
        await cluster.advance("3m")
        assert [] == await stored(at(cluster, "n1"))

        cluster.partition("n1")
        await cluster.bring_back("n1")
        await append(at(cluster, "n1"), [3])
        assert 1 == await at(cluster, "n1").trim(all=True)

    simulate(scenario, idle, nodes=1, spare=1)

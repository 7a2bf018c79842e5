"""A rolling release on three real nodes under load. It takes over a minute, so `make e2e` runs it."""

from crdtmesh.sdk import Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import linked
from tests.e2e.releases import Load, deploy, named

TEST_TIMEOUT_S = 900.0


async def test_releases_lose_nothing_when_they_are_deployed_and_rolled_back_under_load(nodes):
    a = await nodes.start("a", "--actors", named("first"))
    mesh = [a, *[await nodes.start(name, "--actors", named("first"), join=a) for name in "bc"]]
    assert await eventually(lambda: linked(mesh))
    async with Client(*(node.grpc for node in mesh)) as client:
        load = Load(client)
        async with load.running():
            await load.acknowledges(30)
            for release in ("second", "first", "second", "third"):
                for node in mesh:
                    await deploy(node, release)
                    assert await eventually(lambda: linked(mesh))
                    load.uses_new_names = True
                    await load.acknowledges(30)

        async def is_idle():
            return not await client.kept_calls() and not any(
                lag.pending for lag in (await client.status()).projection_lags
            )

        assert await eventually(is_idle), await client.kept_calls()  # the list includes dead letters
        carts = [await client.invoke("shop", name, "get", parent="cart") for name in Load.CUSTOMERS]
        sold = sorted(number for cart in carts for number in cart["sold"])
        assert sorted(set(sold)) == sold
        assert set() == load.acknowledged - set(sold)
        assert load.gifts
        assert set() == load.gifts - {number for cart in carts for number in cart["gifts"]}
        assert sold == sorted((await client.invoke("shop", "total", "get"))["numbers"])
        log = await client.state.get("shop", "log", type_name="ORSet", read="all")
        assert {f"{kind} {number}" for kind in ("job", "message") for number in sold} == set(log.value)
        print(f"{len(load.acknowledged)} sales were acknowledged, {len(load.gifts)} of them with the new field")

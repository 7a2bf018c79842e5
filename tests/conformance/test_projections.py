"""Projections on a real node. The SDKs register plain actors, and only the contract declares the projections."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator

import pytest

from tests.conformance.dialects import ALL, ActorSpec, AnyParts, Dialect
from tests.conformance.function import Answer
from tests.conformance.suite import PAYLOAD, Mesh, Run, Turn, eventually, succeeded
from tests.nursery.node import NurseryNode

CONTRACT = """
syntax = "proto3";
import "google/protobuf/empty.proto";
import "spawn/actors/extensions.proto";
service till {
  option (spawn.actors.actor) = { sourceable: true };
  rpc sell(google.protobuf.Empty) returns (google.protobuf.Empty);
}
service sales {
  option (spawn.actors.actor) = {
    kind: PROJECTION, subjects: [{ actor: "till", source_action: "sell", action: "sum" }]
  };
  rpc sum(google.protobuf.Empty) returns (google.protobuf.Empty);
}
"""


@pytest.fixture(scope="module")
async def mesh(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Mesh]:
    """One node with the contract, and the user function that it calls."""
    folder = tmp_path_factory.mktemp("projections")
    (folder / "protos").mkdir()
    (folder / "protos" / "shop.proto").write_text(CONTRACT)
    made = Mesh([])
    await made.start()
    flags = ("--discovery", "none", "--user-function-port", str(made.function.port), "--protos", str(folder / "protos"))
    node = NurseryNode("a", folder, cluster=f"projections-{secrets.token_hex(4)}", arguments=flags)
    try:
        await node.start()
        made.addresses = [node.http]
        yield made
    finally:
        await node.kill()
        await made.function.stop()


@pytest.mark.parametrize("dialect", ALL, ids=lambda dialect: dialect.name)
async def test_projection_receives_the_states_of_its_sources(mesh: Mesh, dialect: Dialect) -> None:
    test = Run(mesh, f"projections-{secrets.token_hex(6)}")
    mesh.runs[test.system] = test
    left: list[AnyParts] = [("type.googleapis.com/shop.Till", b"\x0a\x01%d" % number) for number in range(5)]
    states, told = iter(left), list[tuple[AnyParts, str]]()

    async def handle(turn: Turn) -> Answer:
        if turn.invocation.actor.name == "till":
            return turn.answer(PAYLOAD, state=next(states))
        value = turn.invocation.value
        told.append(((value.type_url, value.value), turn.invocation.caller.name))
        return turn.answer(state=("type.googleapis.com/shop.Sales", b"%d" % len(told)))

    till = ActorSpec(name="till", actions=["sell"], is_stateful=True)
    sales = ActorSpec(name="sales", actions=["sum"], is_stateful=True)
    await test.register(till, sales, dialect=dialect, handler=handle)
    for _ in left:
        succeeded(await test.invoke("till", "sell", dialect=dialect))

    async def has_all() -> bool:
        return len(told) >= len(left)

    assert await eventually(has_all)
    assert [(state, "till") for state in left] == told

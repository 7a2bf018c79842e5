"""The sources of Spawn's projections, as an SDK or a contract declares them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from crdtmesh.edge.adapters.projections import DAY_MS
from crdtmesh.edge.adapters.registration import definitions_from
from crdtmesh.edge.contracts.actor_options import option_warning, with_option, with_options
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.runtime.definition import Follow, Kind, StateKind, check_definitions
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2

CONTRACT = """
syntax = "proto3";
import "google/protobuf/empty.proto";
import "spawn/actors/extensions.proto";
service Sales {
  option (spawn.actors.actor) = {
    kind: PROJECTION
    subjects: [
      { actor: "Cart", source_action: "Put", action: "Sum" },
      { actor: "Cart", source_action: "Take", action: "Less", start_time: { seconds: 5 } },
      { actor: "Till", source_action: "Pay", action: "Sum", start_time: { seconds: 7 } }
    ]
  };
  rpc Sum(google.protobuf.Empty) returns (google.protobuf.Empty);
}
service Cart {
  option (spawn.actors.actor) = { sourceable: true, events_retention_strategy: { duration_ms: 60000 } };
  rpc Put(google.protobuf.Empty) returns (google.protobuf.Empty);
}
service Till {
  option (spawn.actors.actor) = { sourceable: true };
  rpc Pay(google.protobuf.Empty) returns (google.protobuf.Empty);
}
"""


def registered() -> protocol_pb2.RegistrationRequest:
    """Builds the registration of a released SDK, which does not support projections."""
    actors = {
        name: actor_pb2.Actor(
            id=actor_pb2.ActorId(name=name, system="shop"),
            settings=actor_pb2.ActorSettings(kind=kind, stateful=True),
            actions=[actor_pb2.Action(name=action) for action in actions.split()],
        )
        for name, kind, actions in (
            ("Sales", actor_pb2.PROJECTION, "Sum Less"),
            ("Cart", actor_pb2.UNNAMED, "Put"),
            ("Till", actor_pb2.NAMED, "Pay"),
        )
    }
    registry = actor_pb2.Registry(actors=actors)
    return protocol_pb2.RegistrationRequest(actor_system=actor_pb2.ActorSystem(name="shop", registry=registry))


@pytest.mark.slow
def test_contract_declares_the_sources_of_a_projection(tmp_path: Path) -> None:
    (tmp_path / "shop.proto").write_text(CONTRACT)
    transcoding = Transcoding(read_protos(tmp_path))
    assert {} == transcoding.unserved
    request = with_options(registered(), transcoding.actor_option)
    found = definitions_from(request)
    check_definitions(found)
    cart, sales, till = found
    assert (Kind.NAMED, StateKind.OPAQUE) == (sales.kind, sales.state)
    routes = (("Put", "Sum"), ("Take", "Less"))
    of_till = Follow("", "Till", from_start=True, routes=(("Pay", "Sum"),), since_ms=7_000)
    assert (Follow("", "Cart", from_start=True, routes=routes), of_till) == sales.follows
    assert (60_000, True) == (cart.history_ms, cart.records_states)
    assert (DAY_MS, True) == (till.history_ms, till.records_states)


def test_projection_without_sources_is_a_plain_actor() -> None:
    found = definitions_from(registered())
    check_definitions(found)
    assert ["Cart", "Sales", "Till"] == [definition.address.name for definition in found]
    assert [0, 0, 0] == [definition.history_ms for definition in found]


def test_start_time_in_milliseconds_instead_of_seconds_is_refused() -> None:
    request = registered()
    subject = request.actor_system.registry.actors["Sales"].settings.projection_settings.subjects.add(actor="Cart")
    subject.start_time.seconds = 1_800_000_000_000
    with pytest.raises(RegistrationRefused, match="actor 'Sales': start_time"):
        definitions_from(request)


@pytest.fixture(scope="module")
def option_of(tmp_path_factory):
    folder = tmp_path_factory.mktemp("protos")
    (folder / "shop.proto").write_text(CONTRACT)
    return Transcoding(read_protos(folder)).actor_option


def declared(name, **changes):
    return next(replace(each, **changes) for each in definitions_from(registered()) if each.address.name == name)


@pytest.mark.slow
def test_grpc_host_gets_the_same_definitions_as_an_http_host(option_of):
    for expected in definitions_from(with_options(registered(), option_of)):
        name = expected.address.name
        assert expected == with_option(declared(name), option_of(name))
        assert "" == option_warning(expected, option_of(name))
        assert "restart its host" in option_warning(declared(name), option_of(name))


@pytest.mark.parametrize(
    ("name", "changes"), [("Sales", {"follows": (Follow("Sum", "Cart"),)}), ("Cart", {"history_ms": 5})]
)
def test_sources_and_history_of_a_grpc_host_take_precedence(option_of, name, changes):
    definition = declared(name, **changes)
    assert definition == with_option(definition, option_of(name))
    assert "" == option_warning(definition, option_of(name))


@pytest.mark.parametrize(
    ("name", "changes", "reason"),
    [
        ("Sales", {"is_stateful": False}, "needs an opaque state"),
        ("Sales", {"kind": Kind.UNNAMED}, "cannot be a template"),
        ("Sales", {"is_available": True}, "placement owner"),
        ("Sales", {"actions": frozenset({"Sum"})}, "has no action 'Less'"),
        ("Cart", {"state_type": "crdtmesh.v1.PNCounter"}, "needs an opaque state"),
    ],
)
def test_option_that_does_not_fit_the_actor_only_causes_a_warning(option_of, name, changes, reason):
    definition = declared(name, **changes)
    assert definition == with_option(definition, option_of(name))
    warning = option_warning(definition, option_of(name))
    assert f"shop/{name}" in warning
    assert reason in warning

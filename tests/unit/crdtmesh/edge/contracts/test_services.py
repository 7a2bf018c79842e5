"""Contract services: the checks and routing before an actor is called."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import pytest

from crdtmesh.edge.contracts.contract_call import ContractCall
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.services import Contracts
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.edge.grpc_api.hosts.action_schemas import ActionSchemas
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra

HALL = """
syntax = "proto2";
message Place { required int32 seat = 1; optional int32 row = 2; }
service Hall { rpc Take(Place) returns (Place); }
"""
NOBODY: Final[Any] = None


def contracts_of(folder: Path, text: str) -> Contracts:
    """Builds the services of a file, without a node."""
    (folder / "hall.proto").write_text(text)
    runtime = SimpleNamespace(startup=SimpleNamespace(awaits_host=False), instances=SimpleNamespace(kind={}.get))
    return Contracts(
        SimpleNamespace(runtime=runtime),
        NOBODY,
        Transcoding(read_protos(folder)),
        schemas=ActionSchemas(),
        system="hall",
    )


def test_google_service_is_served_if_an_actor_has_its_name(tmp_path: Path) -> None:
    text = 'syntax = "proto3"; package google.bell; message Ring {} service Bell { rpc Go(Ring) returns (Ring); }'
    contracts = contracts_of(tmp_path, text)
    known: dict[ActorAddress, Kind] = {}
    runtime = SimpleNamespace(instances=SimpleNamespace(kind=known.get))
    contracts._engine = SimpleNamespace(runtime=runtime)

    assert contracts.method("/google.bell.Bell/Go") is None
    known[ActorAddress("hall", "Bell")] = Kind.NAMED
    assert contracts.method("/google.bell.Bell/Go") is not None


async def test_request_that_lacks_a_required_field_is_refused(tmp_path: Path) -> None:
    contracts = contracts_of(tmp_path, HALL)
    method = contracts.methods["/Hall/Take"]
    request = contracts.transcoding.message(method.input_type, {"row": 4})

    failure = (await contracts.call(method, request, ContractCall())).failure

    assert failure is not None
    assert (ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED) == (failure.code, failure.outcome)
    assert failure.message.endswith("required fields: seat")


async def test_a_call_belongs_to_the_trace_of_its_request(tmp_path: Path) -> None:
    contracts = contracts_of(tmp_path, HALL)
    calls: list[CallExtra] = []

    async def call(*_: object, extra: CallExtra, **__: object) -> tuple[str, bytes]:
        calls.append(extra)
        return "", b""

    contracts._api = SimpleNamespace(call=call)
    method = contracts.methods["/Hall/Take"]
    request = contracts.transcoding.message(method.input_type, {"seat": 4})
    for headers in ((), [("Traceparent", "00-1-2-01"), ("Tracestate", "shop=1")]):
        await contracts.call(method, request, ContractCall(headers))

    assert [None, "00-1-2-01"] == [each.metadata.get("traceparent") for each in calls]
    assert [None, "shop=1"] == [each.metadata.get("tracestate") for each in calls]


@pytest.mark.slow
def test_files_without_a_service_are_reported(tmp_path: Path) -> None:
    assert [] == contracts_of(tmp_path, HALL).warnings
    assert ["no service" in warning for warning in contracts_of(tmp_path, 'syntax = "proto3";').warnings] == [True]

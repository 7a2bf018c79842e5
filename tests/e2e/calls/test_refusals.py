"""An action refuses a call, and its caller learns the reason through every endpoint."""

from __future__ import annotations

import json
from collections.abc import Iterator
from http.client import HTTPConnection

import grpc
import pytest
from google.protobuf.wrappers_pb2 import Int32Value

import crdtmesh
from crdtmesh.sdk import BoundedCounter, Context, PNCounter, Refused, System, action
from crdtmesh.sdk.errors import HandlerError, InsufficientRights, InvalidOperation
from crdtmesh.sdk.sync import Client
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

PROTO = """syntax = "proto3";
package depot;
import "google/api/annotations.proto";
import "google/protobuf/wrappers.proto";
service Stock {
  rpc Take(google.protobuf.Int32Value) returns (google.protobuf.Int32Value) {
    option (google.api.http) = { post: "/take" body: "*" };
  }
}
"""
VALUES = {"left": 3, "unit": "l"}

system = System("depot")


@system.actor("Stock", state=PNCounter)
class Stock:
    @action
    def Take(self, ctx: Context[PNCounter], count: Int32Value) -> int:  # noqa: N802 - as the contract has it
        ctx.state.decrement(count.value)
        raise Refused("sold_out", "only 3 left, désolé", **VALUES)

    @action
    def explain(self, ctx: Context[PNCounter]) -> None:
        raise Refused("unclear", why={"a set"})


@system.actor("till", state=BoundedCounter)
class Till:
    @action
    def take(self, ctx: Context[BoundedCounter], amount: int) -> None:
        ctx.state.decrement(amount)


@pytest.fixture(scope="module")
def mesh(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    folder = tmp_path_factory.mktemp("refusals")
    (folder / "depot.proto").write_text(PROTO)
    with crdtmesh.embedded("refusals", actors=system, data_dir=folder / "d", protos=folder, system="depot") as client:
        yield client


def listener(mesh: Client, kind: str) -> str:
    found = (each.removeprefix(f"{kind} ") for each in mesh.status().listeners if each.startswith(f"{kind} 127"))
    return next(found)


def test_caller_can_distinguish_a_refusal_from_a_bug(mesh: Client, capfd: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(Refused, match="only 3 left, désolé") as refused:
        mesh.invoke("depot", "Stock", "Take", Int32Value(value=5))
    error = refused.value
    assert ("sold_out", VALUES) == (error.reason, error.values)
    assert ("handler_error", "not_applied") == (error.code, error.outcome)
    assert 0 == mesh.counter("depot", "Stock").get()
    assert "Traceback" not in capfd.readouterr().err


def test_values_without_a_json_form_are_named_in_the_error(mesh: Client) -> None:
    with pytest.raises(HandlerError, match="why: expected a JSON value") as failed:
        mesh.invoke("depot", "Stock", "explain")
    assert not isinstance(failed.value, Refused)


def test_overspending_a_counter_is_refused(mesh: Client) -> None:
    for lower in (
        lambda: mesh.actor(Till, "till").take(5),
        lambda: mesh.counter("depot", "t", kind="BoundedCounter").decrement(5),
    ):
        with pytest.raises(InsufficientRights) as refused:
            lower()
        assert isinstance(refused.value, InvalidOperation)
        assert ("insufficient_rights", "invalid_operation") == (refused.value.reason, refused.value.code)


@pytest.mark.parametrize(
    ("path", "number"), [("/mesh/v1/actors/depot/Stock/Take", None), ("/take", 9), ("/depot.Stock/Take", None)]
)
def test_json_error_has_the_reason_and_values(mesh: Client, path: str, number: int | None) -> None:
    connection = HTTPConnection(listener(mesh, "http"), timeout=20)
    try:
        connection.request("POST", path, "5", {"Content-Type": "application/json"})
        answer = connection.getresponse()
        told = json.loads(answer.read())
    finally:
        connection.close()
    if "error" in told:
        assert (409, "sold_out", VALUES) == (answer.status, told["error"]["reason"], told["error"]["values"])
        return
    assert (400, "only 3 left, désolé") == (answer.status, told["message"])
    (detail,) = told["details"]
    if number is None:
        assert ("failed_precondition", "google.rpc.ErrorInfo") == (told["code"], detail["type"])
    else:
        assert {
            "reason": "sold_out",
            "domain": "depot",
            "metadata": {"left": "3", "unit": "l"},
        }.items() <= detail.items()


def test_callers_of_a_contract_get_a_status_with_its_details(mesh: Client) -> None:
    with grpc.insecure_channel(listener(mesh, "grpc")) as channel:
        take = channel.unary_unary("/depot.Stock/Take", Int32Value.SerializeToString, Int32Value.FromString)
        with pytest.raises(grpc.RpcError) as refused:
            take(Int32Value(value=5), timeout=20)
    assert grpc.StatusCode.FAILED_PRECONDITION is refused.value.code()
    trailers = dict(refused.value.trailing_metadata())
    (detail,) = actors_pb2.CallStatus.FromString(trailers["grpc-status-details-bin"]).details
    info = actors_pb2.RefusalInfo.FromString(detail.value)
    assert ("type.googleapis.com/google.rpc.ErrorInfo", "sold_out") == (detail.type_url, info.reason)
    assert {"left": "3", "unit": "l"} == dict(info.metadata)
    assert {"reason": "sold_out", "values": VALUES} == json.loads(trailers["crdtmesh-refusal"])

"""A contract's OpenAPI document is valid and describes how to call each method."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from crdtmesh.cli.actors.openapi import command
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding

pytest.importorskip("openapi_spec_validator")
import jsonschema
from openapi_spec_validator import validate

CONTRACT = """
syntax = "proto3";
package shop;
import "google/api/annotations.proto";
import "google/api/httpbody.proto";
import "google/protobuf/timestamp.proto";
enum Size { SMALL = 0; LARGE = 1; }
message Part { string name = 1; repeated Part parts = 2; Part inner = 3; int64 weight = 4; }
message Order {
  string id = 1; Size size = 2; map<string, Part> parts = 3; google.protobuf.Timestamp at = 4; bytes seal = 5;
  Part main = 6; repeated string tags = 7; double price = 8;
}
service Orders {
  rpc Get(Order) returns (Order) {
    option (google.api.http) = {
      get: "/orders/{id}" additional_bindings { custom { kind: "*" path: "/any/*/{id=a/**}:show" } }
    };
  }
  rpc Put(Order) returns (Order) {
    option (google.api.http) = { put: "/orders/{id}" body: "main" response_body: "parts" };
  }
  rpc Change(Order) returns (Order) { option (google.api.http) = { patch: "/orders/{main.name}" body: "main" }; }
  rpc Follow(Order) returns (stream Part) { option (google.api.http) = { post: "/follow" body: "*" }; }
  rpc Page(google.api.HttpBody) returns (google.api.HttpBody) {
    option (google.api.http) = { post: "/pages" body: "*" };
  }
  rpc Fill(stream Order) returns (Order);
}
"""


@pytest.fixture(scope="module")
def document(tmp_path_factory: pytest.TempPathFactory) -> Any:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "shop.proto").write_text(CONTRACT)
    return printed(folder)


def printed(folder: Path) -> Any:
    """What the command prints."""
    done = CliRunner().invoke(command, [str(folder), "--title", "shop"])
    assert 0 == done.exit_code, done.output
    return json.loads(done.output)


@pytest.mark.slow
def test_document_is_valid_openapi(document: Any) -> None:
    validate(document)


@pytest.mark.slow
def test_document_lists_every_route_of_a_method(document: Any) -> None:
    called = {(verb, path) for path, verbs in document["paths"].items() for verb in verbs}

    assert {
        *((verb, "/any/{segment1}/a/{a}:show") for verb in ("get", "put", "post", "delete", "patch")),
        *((verb, "/orders/{id}") for verb in ("get", "put", "patch")),
        *(("post", "/follow"), ("post", "/pages")),
        *(("post", f"/shop.Orders/{name}") for name in ("Get", "Put", "Change", "Page")),
    } == called


@pytest.mark.slow
def test_resource_name_is_expanded_to_its_path(tmp_path: Path) -> None:
    (tmp_path / "library.proto").write_text(
        'syntax = "proto3"; import "google/api/annotations.proto"; message Name { string name = 1; }'
        "service Library {"
        '  rpc GetShelf(Name) returns (Name) { option (google.api.http) = { get: "/v1/{name=shelves/*}" }; }'
        '  rpc GetDesk(Name) returns (Name) { option (google.api.http) = { get: "/v1/{name=halls/*/desks/*}" }; }'
        '  rpc GetEntry(Name) returns (Name) { option (google.api.http) = { get: "/v1/{name=entries/*}" }; }'
        "  rpc Watch(Name) returns (Name) {"
        '    option (google.api.http) = { custom { kind: "SUBSCRIBE" path: "/v1/{name=shelves/*}" } };'
        "  }"
        "}"
    )
    found = printed(tmp_path)

    validate(found)
    assert {
        "/v1/shelves/{shelf}": ["get"],
        "/v1/halls/{hall}/desks/{desk}": ["get"],
        "/v1/entries/{entry}": ["get"],
        **{f"/Library/{name}": ["post"] for name in ("GetShelf", "GetDesk", "GetEntry", "Watch")},
    } == {path: [*verbs] for path, verbs in found["paths"].items()}


def test_fields_are_documented_in_path_query_or_body(document: Any) -> None:
    get, put = (document["paths"]["/orders/{id}"][verb] for verb in ("get", "put"))

    patch = document["paths"]["/orders/{id}"]["patch"]
    assert [("id", "path")] == [(each["name"], each["in"]) for each in patch["parameters"] if each["in"] == "path"]
    places = {each["name"]: each["in"] for each in get["parameters"]}
    assert ("path", "query", "query") == tuple(places[name] for name in ("id", "size", "main.inner.name"))
    assert not {name for name in places if name.startswith("parts")}
    assert {"$ref": "#/components/schemas/shop.Part"} == put["requestBody"]["content"]["application/json"]["schema"]
    answer = put["responses"]["200"]["content"]["application/json"]["schema"]
    assert {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/shop.Part"}} == answer


def test_stream_lists_its_content_types(document: Any) -> None:
    answer = document["paths"]["/follow"]["post"]["responses"]["200"]

    assert {"application/x-ndjson", "text/event-stream"} == {*answer["content"]}


def test_required_fields_are_marked(tmp_path: Path) -> None:
    (tmp_path / "hall.proto").write_text(
        'syntax = "proto2"; message Place { required int32 seat_number = 1; optional int32 row = 2; }'
        "service Hall { rpc Take(Place) returns (Place); }"
    )
    found = printed(tmp_path)

    assert found["paths"]["/Hall/Take"]["post"]["requestBody"]["required"]
    assert ["seatNumber"] == found["components"]["schemas"]["Place"]["required"]


@pytest.mark.parametrize("kind", ["Any", "Struct"])
def test_free_form_messages_are_marked_for_type_generators(tmp_path: Path, kind: str) -> None:
    (tmp_path / "hall.proto").write_text(
        f'syntax = "proto3"; import "google/protobuf/{kind.lower()}.proto";'
        f"service Hall {{ rpc Keep(google.protobuf.{kind}) returns (google.protobuf.{kind}); }}"
    )
    taken = printed(tmp_path)["paths"]["/Hall/Keep"]["post"]["requestBody"]["content"]["application/json"]["schema"]

    assert taken["additionalProperties"] is True


def contract(folder: Path, rule: str) -> Transcoding:
    """Writes and reads a contract whose only method has this HTTP rule."""
    (folder / "hall.proto").write_text(
        'syntax = "proto3"; import "google/api/annotations.proto"; import "google/protobuf/struct.proto";'
        'import "google/protobuf/any.proto"; message Seat { string row = 1; }'
        "message Place { string name = 1; Seat seat = 2; google.protobuf.Struct notes = 3;"
        "  google.protobuf.Any extra = 4; google.protobuf.ListValue list = 5; int32 floor = 6; }"
        f"service Hall {{ rpc Take(Place) returns (Place) {{ option (google.api.http) = {{ {rule} }}; }} }}"
    )
    return Transcoding(read_protos(folder))


@pytest.mark.slow
def test_query_lists_neither_fields_of_the_body_nor_free_form_messages(tmp_path: Path) -> None:
    contract(tmp_path, 'put: "/{name}" body: "seat"')

    assert ["name", "floor"] == [each["name"] for each in printed(tmp_path)["paths"]["/{name}"]["put"]["parameters"]]


@pytest.mark.slow
def test_schema_allows_the_response_for_an_unset_response_body(tmp_path: Path) -> None:
    files = contract(tmp_path, 'get: "/seat" response_body: "seat"')
    found = printed(tmp_path)
    schema = found["paths"]["/seat"]["get"]["responses"]["200"]["content"]["application/json"]["schema"]

    validate(found)
    response = json.loads(files.write(files.bindings[0], b"").body)
    jsonschema.validate(response, {**schema, "components": found["components"]})


@pytest.mark.slow
def test_parameter_of_a_one_letter_collection_has_a_name(tmp_path: Path) -> None:
    contract(tmp_path, 'get: "/{name=s/*}"')

    assert "/s/{s}" in printed(tmp_path)["paths"]


@pytest.mark.slow
def test_path_with_a_nested_body_field_is_reported_as_not_served(tmp_path: Path) -> None:
    files = contract(tmp_path, 'put: "/row" body: "seat.row"')

    assert ["/Hall/Take"] == [*printed(tmp_path)["paths"]]
    assert "top-level field" in files.unserved["Hall.Take"]


@pytest.mark.slow
def test_path_with_a_nested_response_body_is_reported_as_not_served(tmp_path: Path) -> None:
    files = contract(tmp_path, 'get: "/row" response_body: "seat.row" additional_bindings { get: "/place" }')

    assert files.find("GET", "/row") is None
    assert ["/place", "/Hall/Take"] == [*printed(tmp_path)["paths"]]
    assert "response_body must name a top-level field, got 'seat.row'" in files.unserved["Hall.Take"]


VIEWS = """
syntax = "proto3";
import "google/api/annotations.proto";
import "spawn/actors/extensions.proto";
message Item { string name = 1; }
message Items { repeated Item items = 1; }
service Stock {
  option (spawn.actors.actor) = { kind: PROJECTION, stateful: true, state_type: ".Item" };
  rpc All(Item) returns (Items) {
    option (spawn.actors.view) = { query: "SELECT * FROM stock", map_to: "items", page_size: 25 };
    option (google.api.http) = { get: "/all" };
  }
  rpc First(Item) returns (Items) {
    option (spawn.actors.view) = { query: "SELECT * FROM stock LIMIT 1", map_to: "items" };
    option (google.api.http) = { get: "/first" };
  }
  rpc Note(Item) returns (Item);
}
"""


@pytest.mark.slow
def test_paging_headers_are_documented_for_views_without_their_own_limit(tmp_path: Path) -> None:
    (tmp_path / "stock.proto").write_text(VIEWS)
    found = printed(tmp_path)

    validate(found)
    defaults = {
        path: {each["name"]: each["schema"]["default"] for each in call.get("parameters", ()) if each["in"] == "header"}
        for path, verbs in found["paths"].items()
        for call in verbs.values()
    }
    paging = {"page": 1, "page-size": 25}
    assert {"/all": paging, "/Stock/All": paging, "/first": {}, "/Stock/First": {}, "/Stock/Note": {}} == defaults

"""HTTP transcoding for users' `.proto` files: how requests map to methods and messages, and how replies are encoded."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import pytest
from google.protobuf import any_pb2
from google.protobuf.any_pb2 import Any as Any_
from google.protobuf.json_format import MessageToDict

from crdtmesh.edge.contracts.fields import put_text
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import SIZE_BYTES_MAX, Transcoding, Unreadable
from crdtmesh.errors import ConfigError
from crdtmesh.wire.payloads import JSON_TYPE_URL

SHOP = """
syntax = "proto3";
package shop;
import "google/api/annotations.proto";
import "google/protobuf/any.proto";
import "google/protobuf/field_mask.proto";
import "google/protobuf/wrappers.proto";
import "spawn/actors/extensions.proto";

enum Color { NONE = 0; RED = 1; }
message Place { string town = 1; bool open = 2; }
message Order {
  string id = 1 [(spawn.actors.actor_id) = true];
  int32 pieces = 2;
  repeated string tags = 3;
  Place place = 4;
  bool is_paid = 5;
  Color color = 6;
  google.protobuf.BoolValue is_gift = 7;
  google.protobuf.FieldMask shown = 8;
}
message Answer { Order order = 1; google.protobuf.Any more = 2; }

service Shop {
  option (spawn.actors.actor) = { kind: UNNAMED stateful: true state_type: ".shop.Order" snapshot_interval: 60000 };

  rpc Find(Order) returns (Answer) {
    option (google.api.http) = { get: "/v1/orders/{id}" additional_bindings { get: "/old/{place.town=towns/*}/**" } };
  }
  rpc Add(Order) returns (Answer) { option (google.api.http) = { post: "/v1/orders:add" body: "*" }; }
  rpc Move(Order) returns (Answer) {
    option (google.api.http) = { patch: "/v1/orders/{id}/place" body: "place" response_body: "order" };
  }
  rpc Change(Order) returns (Answer) { option (google.api.http) = { post: "/v1/orders/{id}" body: "*" }; }
  rpc Cancel(Order) returns (Answer) { option (google.api.http) = { post: "/v1/orders/{id}:cancel" body: "*" }; }
  rpc Latest(Order) returns (Answer) { option (google.api.http) = { get: "/v1/orders/latest" }; }
  rpc Tags(Order) returns (Order) { option (google.api.http) = { get: "/v1/tags" response_body: "tags" }; }
  rpc Name(google.protobuf.StringValue) returns (google.protobuf.StringValue) {
    option (google.api.http) = { get: "/v1/names/{value}" additional_bindings { post: "/v1/names" body: "*" } };
  }
  rpc Hidden(Order) returns (Answer);
  rpc Gather(stream Order) returns (Answer) { option (google.api.http) = { post: "/v1/gather" body: "*" }; }
  rpc Follow(Order) returns (stream Answer) { option (google.api.http) = { get: "/v1/follow" }; }
  rpc Health(Order) returns (Answer) { option (google.api.http) = { get: "/api/v1/health" }; }
}
"""


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Transcoding:
    folder = tmp_path_factory.mktemp("protos")
    (folder / "shop").mkdir()
    (folder / "shop" / "shop.proto").write_text(SHOP)
    return Transcoding(read_protos(folder))


def asked(shop: Transcoding, verb: str, target: str, body: bytes = b"") -> tuple[str, Any] | None:
    """The method that a request calls, and its message."""
    path, _, query = target.partition("?")
    wanted = shop.find(verb, path)
    if wanted is None:
        return None
    message = shop.read(wanted, parse_qsl(query), body)
    return wanted.binding.method.name, MessageToDict(message, preserving_proto_field_name=True)


@pytest.mark.parametrize(
    ("verb", "target", "body", "expected"),
    [
        ("GET", "/v1/orders/7", b"", ("Find", {"id": "7"})),
        ("GET", "/v1/orders/7?pieces=3&tags=a&tags=b", b"", ("Find", {"id": "7", "pieces": 3, "tags": ["a", "b"]})),
        (
            "GET",
            "/v1/orders/7?isPaid=true&place.open=true",
            b"",
            ("Find", {"id": "7", "is_paid": True, "place": {"open": True}}),
        ),
        ("GET", "/v1/orders/7?id=8&_=1&place.x.y=1&tags.x=1", b"", ("Find", {"id": "7", "place": {}})),
        ("GET", "/old/towns/Ulm/what/ever", b"", ("Find", {"place": {"town": "towns/Ulm"}})),
        (
            "POST",
            "/v1/orders:add?id=9",
            b'{"pieces": 2, "isPaid": true, "x": 1}',
            ("Add", {"pieces": 2, "is_paid": True}),
        ),
        ("POST", "/v1/orders:add", b"", ("Add", {})),
        (
            "PATCH",
            "/v1/orders/7/place?pieces=1",
            b'{"town": "Ulm"}',
            ("Move", {"id": "7", "pieces": 1, "place": {"town": "Ulm"}}),
        ),
        ("GET", "/v1/orders/a%2Fb%20c", b"", ("Find", {"id": "a/b c"})),
        ("GET", "/v1/orders/7?color=RED&isGift=true", b"", ("Find", {"id": "7", "color": "RED", "is_gift": True})),
        ("GET", "/v1/orders/7?isPaid=True&isGift=0", b"", ("Find", {"id": "7", "is_paid": True, "is_gift": False})),
        ("GET", "/v1/orders/7?shown=is_paid,place.town", b"", ("Find", {"id": "7", "shown": "isPaid,place.town"})),
        ("GET", "/v1/orders/latest", b"", ("Latest", {})),
        ("POST", "/v1/orders/7", b"", ("Change", {"id": "7"})),
        ("POST", "/v1/orders/7:cancel", b"", ("Cancel", {"id": "7"})),
        ("POST", "/v1/orders/7%3Acancel", b"", ("Change", {"id": "7:cancel"})),
        ("PUT", "/v1/orders/7", b"", None),
        ("GET", "/v1/names/Ulm", b"", ("Name", "Ulm")),
        ("POST", "/v1/names", b'"Ulm"', ("Name", "Ulm")),
        ("GET", "/v1/orders/7/8", b"", None),
        ("GET", "/v1/follow", b"", ("Follow", {})),
        ("POST", "/v1/gather", b"", None),
    ],
)
def test_a_request_becomes_the_message_that_the_options_say(
    shop: Transcoding, verb: str, target: str, body: bytes, expected: object
) -> None:
    assert expected == asked(shop, verb, target, body)


@pytest.mark.parametrize(
    "query", ["pieces=many", "isPaid=perhaps", "color=PINK", "place=Ulm", "place=Ulm&place.town=Ulm"]
)
def test_value_of_the_wrong_type_is_refused(shop: Transcoding, query: str) -> None:
    with pytest.raises(Unreadable, match="Order expected"):
        asked(shop, "GET", f"/v1/orders/7?{query}")


@pytest.mark.parametrize(
    "body",
    [
        *(b"{", b"[]", b"1", b"\xff", b"[" * 100_000),
        *(b'{"pieces": "many"}', b'{"place": 1}', b'{"color": Infinity}', b'{"\\ud800": 1}'),
    ],
)
def test_body_of_the_wrong_shape_is_refused(shop: Transcoding, body: bytes) -> None:
    with pytest.raises(Unreadable, match="Order expected"):
        asked(shop, "POST", "/v1/orders:add", body)


def test_request_with_too_many_objects_is_refused(shop: Transcoding) -> None:
    with pytest.raises(Unreadable, match="at most"):
        asked(shop, "POST", "/v1/orders:add", b"[" + b"{}," * (SIZE_BYTES_MAX // 3) + b"{}]")
    with pytest.raises(Unreadable, match="exceeds the JSON limit"):
        shop.write(shop.bindings[0], b"\x0a\x00" * (SIZE_BYTES_MAX // 2 + 1))


def test_an_answer_nested_beyond_the_stack_is_refused(shop: Transcoding) -> None:
    nested = Any_()
    for _ in range(2_000):
        nested = Any_(type_url="a/google.protobuf.Any", value=nested.SerializeToString())
    answer = Any_(value=nested.SerializeToString())  # `Answer.more` has the number of `Any.value`

    with pytest.raises(Unreadable, match=r"is not a shop\.Answer: .*recursion"):
        shop.write(shop.bindings[0], answer.SerializeToString())


def test_invalid_json_is_refused(shop: Transcoding) -> None:
    with pytest.raises(Unreadable, match="expected JSON"):
        shop.serialized(shop.bindings[0].method.output_type, JSON_TYPE_URL, b"\x0a\x01{")


def test_unsupported_options_of_a_method_are_recorded(shop: Transcoding) -> None:
    assert ["shop.Shop.Gather", "shop.Shop.Health"] == sorted(shop.unserved)
    assert "GET /api/v1/health is the node's own" in shop.unserved["shop.Shop.Health"]
    assert shop.find("GET", "/api/v1/health") is None


def test_views_and_projections_without_sources_are_reported(tmp_path: Path) -> None:
    contract = """
    syntax = "proto3";
    import "google/protobuf/empty.proto";
    import "spawn/actors/extensions.proto";
    service Sales {
      option (spawn.actors.actor) = { kind: PROJECTION };
      rpc Sum(google.protobuf.Empty) returns (google.protobuf.Empty);
      rpc All(google.protobuf.Empty) returns (google.protobuf.Empty) {
        option (spawn.actors.view) = { query: "SELECT * FROM sales" };
      }
    }
    """
    (tmp_path / "sales.proto").write_text(contract)

    told = {name: part.partition(":")[0] for name, part in Transcoding(read_protos(tmp_path)).unserved.items()}
    assert {"Sales.Sum": "its projection", "Sales.All": "its view"} == told


def test_the_field_that_names_an_instance_is_known(shop: Transcoding) -> None:
    find = shop.bindings[0].method

    assert ("id",) == shop.instance_field(find).path


def test_an_answer_is_written_as_the_declared_message(shop: Transcoding) -> None:
    named = {each.method.name: each for each in shop.bindings}
    add, move, tags = named["Add"], named["Move"], named["Tags"]
    answer = b"\x0a\x05\x0a\x03\xc3\xb67"  # Answer(order=Order(id="ö7"))

    assert {"order": {"id": "ö7"}} == json.loads(shop.write(add, answer).body)
    assert {"id": "ö7"} == json.loads(shop.write(move, answer).body)
    assert [] == json.loads(shop.write(tags, b"").body)
    with pytest.raises(Unreadable, match=r"shop\.Answer"):
        shop.write(add, b"\xff")
    with pytest.raises(Unreadable, match=r"shop\.Answer expected"):
        shop.serialized(move.method.output_type, "type.googleapis.com/shop.Order", b"\x0a\x017")


@pytest.mark.parametrize(
    "rule", ['get: "/{idd}"', 'get: "/{id.x}"', 'post: "/" body: "ordr"', 'get: "/" response_body: "ordr"']
)
def test_an_option_that_names_no_field_is_refused(tmp_path: Path, rule: str) -> None:
    (tmp_path / "shop.proto").write_text(SHOP.replace('get: "/v1/orders/latest"', rule))

    with pytest.raises(ConfigError, match=r"shop\.Shop\.Latest: .* names '(idd|id\.x|ordr)'"):
        Transcoding(read_protos(tmp_path))


def test_a_path_that_no_request_can_have_is_refused(tmp_path: Path) -> None:
    (tmp_path / "shop.proto").write_text(SHOP.replace('"/v1/orders/latest"', '"v1/latest"'))

    with pytest.raises(ConfigError, match=r"shop\.Shop\.Latest: .* 'v1/latest'"):
        Transcoding(read_protos(tmp_path))


@pytest.mark.parametrize("path", ["/v1/orders/{id=*}", "/v1/orders/*"])
def test_two_methods_of_one_path_are_refused(tmp_path: Path, path: str) -> None:
    (tmp_path / "shop.proto").write_text(SHOP.replace("/v1/orders/latest", path))
    with pytest.raises(ConfigError, match=r"shop\.Shop\.(Find and shop\.Shop\.Latest|Latest and shop\.Shop\.Find)"):
        Transcoding(read_protos(tmp_path))


@pytest.mark.slow
def test_files_that_cannot_be_compiled_are_named(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"\.proto files expected"):
        read_protos(tmp_path)
    with pytest.raises(ConfigError, match="descriptor set expected"):
        read_protos(tmp_path / "none")
    (tmp_path / "bad.proto").write_text("service {")
    with pytest.raises(ConfigError, match=r"bad\.proto"):
        read_protos(tmp_path)
    (tmp_path / "bad.proto").write_text('import "protos/sizes.proto";')
    with pytest.raises(ConfigError, match=r"protos/sizes\.proto: File not found(.|\n)*imports begin; .*buf build"):
        read_protos(tmp_path)


BODIES = """
syntax = "proto3";
package pages;
import "google/api/annotations.proto";
import "google/api/field_behavior.proto";
import "google/api/httpbody.proto";

message Page { string id = 1 [(google.api.field_behavior) = REQUIRED]; google.api.HttpBody file = 2; }

service Pages {
  rpc Show(Page) returns (google.api.HttpBody) { option (google.api.http) = { get: "/pages/{id}" }; }
  rpc File(Page) returns (Page) { option (google.api.http) = { get: "/files/{id}" response_body: "file" }; }
  rpc Put(google.api.HttpBody) returns (Page) { option (google.api.http) = { post: "/any" body: "*" }; }
  rpc PutFile(Page) returns (Page) { option (google.api.http) = { put: "/files/{id}" body: "file" }; }
  rpc Any(Page) returns (Page) { option (google.api.http) = { custom: { kind: "*" path: "/any/{id}" } }; }
  rpc Got(Page) returns (Page) { option (google.api.http) = { get: "/any/{id}" }; }
  rpc Asked(Page) returns (Page) { option (google.api.http) = { custom: { kind: "HEAD" path: "/asked/{id}" } }; }
}
"""


@pytest.fixture(scope="module")
def pages(tmp_path_factory: pytest.TempPathFactory) -> Transcoding:
    folder = tmp_path_factory.mktemp("pages")
    (folder / "pages.proto").write_text(BODIES)
    return Transcoding(read_protos(folder))


def test_raw_body_maps_to_the_message_or_its_field(pages: Transcoding) -> None:
    data = b"\x89PNG\xff" * SIZE_BYTES_MAX
    whole, part = pages.find("POST", "/any"), pages.find("PUT", "/files/7")
    assert whole is not None
    assert part is not None
    message: Any = pages.read(whole, (), data, content_type="image/png")
    page: Any = pages.read(part, (), b"\xff", content_type="")

    assert ("image/png", data) == (message.content_type, message.data)
    assert ("7", "", b"\xff") == (page.id, page.file.content_type, page.file.data)


def test_raw_response_becomes_the_body(pages: Transcoding) -> None:
    named = {each.method.name: each for each in pages.bindings}
    html = b"\x0a\x09text/html\x12\x09<p>hi</p>"

    assert ("text/html", b"<p>hi</p>") == pages.write(named["Show"], html)
    page = b"\x12" + bytes([len(html)]) + html
    assert ("text/html", b"<p>hi</p>") == pages.write(named["File"], page)
    assert ("application/octet-stream", b"") == pages.write(named["Show"], b"")
    with pytest.raises(Unreadable, match="content type"):
        pages.write(named["Show"], b"\x0a\x07a\r\nb: c")


@pytest.mark.parametrize(
    ("verb", "path", "method"),
    [
        ("GET", "/any/x", "Got"),
        ("HEAD", "/any/x", "Got"),
        ("POST", "/any/x", "Any"),
        ("PROPFIND", "/any/x", "Any"),
        ("HEAD", "/pages/x", "Show"),
        ("HEAD", "/asked/x", "Asked"),
        ("GET", "/asked/x", None),
        ("HEAD", "/any", None),
    ],
)
def test_every_http_method_including_head_is_routed(
    pages: Transcoding, verb: str, path: str, method: str | None
) -> None:
    wanted = pages.find(verb, path)

    assert method == (None if wanted is None else wanted.binding.method.name)


def test_the_methods_of_a_path_are_known(pages: Transcoding) -> None:
    assert {"GET", "PUT"} == pages.verbs("/files/7")
    assert set() == pages.verbs("/nothing")


@pytest.mark.parametrize(("encoding", "line_end"), [("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("mac-roman", "\r")])
def test_files_saved_on_other_systems_are_read_identically(tmp_path: Path, encoding: str, line_end: str) -> None:
    (tmp_path / "sizes.proto").write_text('syntax = "proto3"; package shop; message Size { int32 cm = 1; }')
    text = """// Küche
syntax = "proto3";
package shop;
import "sizes.proto";
service Stock { rpc Take(Size) returns (Size); }
"""
    (tmp_path / "stock.proto").write_bytes(text.replace("\n", line_end).encode(encoding))

    assert ["shop.Stock"] == [service.full_name for service in Transcoding(read_protos(tmp_path)).services]


def test_the_largest_float_is_taken_as_it_is_written(tmp_path: Path) -> None:
    (tmp_path / "scale.proto").write_text(
        'syntax = "proto3"; message Load { repeated float kilos = 1; double all = 2; }'
    )
    transcoding = Transcoding(read_protos(tmp_path))
    kind = transcoding.pool.FindMessageTypeByName("Load")
    largest = float.fromhex("0x1.fffffep127")

    found: Any = transcoding.message(kind, {"kilos": [1.0, 3.4028235e38, -3.4028235e38], "all": 3.4028235e38})

    assert ([1.0, largest, -largest], 3.4028235e38) == ([*found.kilos], found.all)
    with pytest.raises(Unreadable, match="too large"):
        transcoding.message(kind, {"kilos": [3.5e38]})


def test_invalid_time_is_reported_with_its_value(tmp_path: Path) -> None:
    (tmp_path / "day.proto").write_text(
        'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Day { google.protobuf.Timestamp at = 1; }'
    )
    kind = Transcoding(read_protos(tmp_path)).pool.FindMessageTypeByName("Day")
    texts: dict[str, Any] = {}
    put_text(texts, kind, "at", "2026-12-22T10:00:00+01:00")
    assert {"at": "2026-12-22T10:00:00+01:00"} == texts

    with pytest.raises(ValueError, match=r"got '2026-12-22T10:00:00 01:00'; write its \+ as %2B"):
        put_text(texts, kind, "at", "2026-12-22T10:00:00 01:00")


def test_plus_in_the_bytes_of_a_query_keeps_its_meaning() -> None:
    texts: dict[str, object] = {}
    for name, text in parse_qsl("value=+b+defg+&type_url=a+b"):
        put_text(texts, any_pb2.Any.DESCRIPTOR, name, text)
    assert {"value": "+b+defg+", "type_url": "a b"} == texts

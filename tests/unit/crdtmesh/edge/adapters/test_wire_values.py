"""A message's values are counted before it is parsed."""

import pytest
from google.protobuf import descriptor_pool
from google.protobuf.api_pb2 import Api, Method
from google.protobuf.struct_pb2 import Struct, Value

from crdtmesh.edge.adapters import json_arguments
from crdtmesh.edge.adapters.wire_values import has_more_values

METHOD = Api(name="a", syntax=1, methods=[Method()]).SerializeToString()
METHOD_COUNT = 1 + len(Method.DESCRIPTOR.fields)


@pytest.mark.parametrize(
    ("kind", "payload", "count"),
    [
        pytest.param(Api, METHOD * 3, 3 * METHOD_COUNT, id="list"),
        pytest.param(Api, Api(source_context={}).SerializeToString() * 3, 1, id="merged field"),
        pytest.param(Api, b"\x7b" + METHOD + b"\x7c" + METHOD, METHOD_COUNT, id="unknown group"),
        pytest.param(Api, METHOD + b"\x80", METHOD_COUNT, id="truncated"),
        pytest.param(Struct, Struct(fields={"a": Value(number_value=1)}).SerializeToString(), 7, id="map"),
    ],
)
def test_count_has_the_elements_and_fields_of_nested_messages(kind, payload, count):
    assert has_more_values(kind.DESCRIPTOR, payload, count - 1)
    assert not has_more_values(kind.DESCRIPTOR, payload, count)


def test_argument_with_too_many_values_is_refused_before_the_parser_sees_it(monkeypatch):
    monkeypatch.setattr(json_arguments, "VALUES_MAX", 100)
    unparsable = METHOD * 1_000 + b"\x80"
    _, failure = json_arguments.as_json(descriptor_pool.Default(), "/google.protobuf.Api", unparsable)
    assert b"more than a million values" in failure

"""A JSON state has an enum name that the contract lacks."""

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.text_format import Parse

from crdtmesh.edge.views.cells import cell_of, with_stored_names
from crdtmesh.edge.views.schema import key_in, parse_message
from crdtmesh.wire import payloads

FILE = """
name: "bill.proto" syntax: "proto3"
enum_type { name: "Stage" value { name: "OPEN" number: 0 } value { name: "PAID" number: 1 } }
message_type { name: "Line" field { name: "last_stage" number: 1 type_name: ".Stage" } }
message_type {
  name: "Bill"
  field { name: "stage" number: 1 type_name: ".Stage" }
  field { name: "stages" number: 2 type_name: ".Stage" label: LABEL_REPEATED }
  field { name: "lines" number: 3 type_name: ".Line" label: LABEL_REPEATED }
  field { name: "parts" number: 4 type_name: ".Bill.PartsEntry" label: LABEL_REPEATED }
  nested_type {
    name: "PartsEntry" options { map_entry: true }
    field { name: "key" number: 1 type: TYPE_INT32 } field { name: "value" number: 2 type_name: ".Stage" }
  }
}
"""
BILL = DescriptorPool().Add(Parse(FILE, FileDescriptorProto())).message_types_by_name["Bill"]


@pytest.mark.parametrize(
    ("name", "stored", "expected"),
    [
        ("stage", "LOST", "LOST"),
        ("stage", None, "OPEN"),
        ("stages", ["LOST", 1, "7"], '["LOST", "PAID", 7]'),
        ("lines", [{"lastStage": "LOST"}, {}], '[{"last_stage": "LOST"}, {"last_stage": "OPEN"}]'),
        ("parts", {"1": "PAID", "2": "LOST"}, '{"1": "PAID", "2": "LOST"}'),
    ],
)
def test_cell_has_the_stored_name(name, stored, expected):
    field, document = BILL.fields_by_name[name], {name: stored}
    cell = cell_of(parse_message(BILL, *payloads.encode(document)), field)
    assert expected == with_stored_names(field, cell, document)


def test_key_is_the_stored_name():
    assert "LOST" == key_in(BILL, "stage", *payloads.encode({"stage": "LOST"}))

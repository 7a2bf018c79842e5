"""Protobuf messages with their fields, and edited fields as bytes."""

import base64

import pytest
from google.protobuf import any_pb2, text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.wrappers_pb2 import Int32Value

from crdtmesh.sdk.entries.json_values import packed_json, plain_json
from crdtmesh.sdk.entries.message_fields import MessageFields, no_types

FILE = """
name: "jar.proto" package: "pantry" syntax: "proto3" dependency: "google/protobuf/any.proto"
message_type {
  name: "Jar"
  field { name: "label" number: 1 type: TYPE_STRING }
  field { name: "inner" number: 2 type: TYPE_MESSAGE type_name: ".pantry.Jar" }
  field { name: "base64" number: 3 type: TYPE_STRING }
  field { name: "extra" number: 4 type: TYPE_MESSAGE type_name: ".google.protobuf.Any" }
}
"""
URL = "type.googleapis.com/pantry.Jar"
JAM = b"\x0a\x03jam"
UNKNOWN = b"\x48\x01"  # the field 9


@pytest.fixture
def fields():
    pool = DescriptorPool()
    pool.AddSerializedFile(any_pb2.DESCRIPTOR.serialized_pb)
    pool.Add(text_format.Parse(FILE, FileDescriptorProto()))

    async def find_types(_):
        return pool

    return MessageFields(find_types)


def stored(data):
    return plain_json((URL, data, {}))


def nested(tag, data):
    return bytes([tag, len(data)]) + data


def packed(data):
    return nested(0x22, any_pb2.Any(type_url=URL, value=data).SerializeToString())


@pytest.mark.parametrize(
    ("data", "shown"),
    [
        (JAM, {"label": "jam"}),
        (JAM + UNKNOWN, {"label": "jam"}),
        (b"\x1a\x01x", {"base64_": "x"}),
        (packed(JAM), {"extra": {"@type": URL, "label": "jam"}}),
        (b"", {}),
        (b"\xff", {}),
    ],
    ids=["plain", "unknown field", "field named base64", "any", "empty", "damaged"],
)
async def test_shown_message_keeps_its_keys_and_is_written_back_unchanged(fields, data, shown):
    (document,) = await fields.add([stored(data)])
    assert stored(data) | shown == document
    assert stored(data) == await fields.as_bytes(document, stored(data))


async def test_object_of_a_user_gets_no_fields(fields):
    assert stored(JAM) == await fields.add(dict(stored(JAM)))


@pytest.mark.parametrize("before", [None, JAM, packed(JAM), b"\xff"], ids=["none", "plain", "any", "damaged"])
async def test_fields_alone_become_bytes(fields, before):
    written = await fields.as_bytes({"@type": URL, "label": "tea"}, None if before is None else stored(before))
    assert stored(b"\x0a\x03tea") == written


@pytest.mark.parametrize("before", [UNKNOWN, nested(0x12, UNKNOWN), packed(UNKNOWN)], ids=["top", "nested", "any"])
async def test_fields_alone_are_refused_if_stored_fields_would_be_lost(fields, before):
    with pytest.raises(ValueError, match="they would be lost"):
        await fields.as_bytes({"label": "tea"}, stored(JAM + before))


@pytest.mark.parametrize(
    ("edit", "message"),
    [
        ({"label": "tea"}, "disagree"),
        ({"label": "jam", "inner": {}}, "disagree"),
        ({"lable": "jam"}, 'no field named "lable"'),
        ({"label": 5}, "expected a pantry.Jar"),
        ({"label": "jam", "base64": "!"}, "expected base64 text"),
    ],
)
async def test_fields_that_do_not_match_the_bytes_are_refused(fields, edit, message):
    with pytest.raises(ValueError, match=message):
        await fields.as_bytes(stored(JAM) | edit, stored(JAM))


async def test_node_without_a_contract_converts_only_the_types_of_protobuf():
    fields = MessageFields(no_types)
    assert stored(JAM) == await fields.add(stored(JAM))
    with pytest.raises(ValueError, match="does not know the fields of pantry"):
        await fields.as_bytes({"label": "tea"}, stored(JAM))
    written = await fields.as_bytes({"value": 7}, packed_json(Int32Value(value=5)))
    assert Int32Value(value=7) == Int32Value.FromString(base64.b64decode(written["base64"]))

"""Checks `classes --ts_out` in a built project: types promise only what arrives, and schemas agree with a node."""

import json

from google.protobuf import descriptor_pool, json_format, message_factory

from crdtmesh.edge.adapters.json_arguments import as_json
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.wire import payloads
from tests.sdks.toolchains import run

SHOP = """
syntax = "proto3";
package shop;
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import "sub/meter.proto";
enum Stage { NEW = 0; PAID = 1; }
message Date { int32 day = 1; }
message Bill {
  message Line { string sku = 1; repeated string extras = 2; }
  int32 amount_cents = 1; int64 serial = 2; optional string note = 3;
  repeated Line lines = 4; map<string, Line> by_sku = 5;
  Stage stage = 6; oneof how { string card = 7; double cash = 8; } google.protobuf.Timestamp at = 9; bytes scan = 10;
  google.protobuf.DoubleValue tip = 11; repeated double weights = 12; meter.Reading reading = 13; Bill parent = 14;
  google.protobuf.Struct extra = 15; Date due = 16; string label = 17 [json_name = "title"]; double litres = 18;
}
"""
METER = """
edition = "2023";
package meter;
message Reading { string label = 1; string unit = 2 [features.field_presence = IMPLICIT]; repeated int32 marks = 3; }
"""
VALID = [
    {},
    {"amount_cents": 5, "serial": 7, "stage": 1, "label": "x", "note": None},
    {"lines": [{}, {"sku": "a"}], "bySku": {"a": {}}, "parent": {"parent": {}}, "reading": {}, "due": {}},
    {
        "cash": 0,
        "note": "",
        "at": "2027-01-01T00:00:00Z",
        "scan": "AQI=",
        "tip": 1.5,
        "weights": [1.5],
        "extra": {"a": [None]},
    },
]
INVALID = [
    {"litres": "NaN"},
    {"weights": ["Infinity"]},
    {"tip": "NaN"},
    {"stage": "LOST"},
    {"amountCents": "x"},
    {"lines": {}},
    5,
]
PROGRAM = """
import { Bill } from './shop.js'

export function use(bill: Bill): number {
  const read = Bill.read(bill)
  // @ts-expect-error
  bill.lines.length
  // @ts-expect-error
  Math.round(bill.litres ?? 0)
  // @ts-expect-error
  read.reading?.label.length
  // @ts-expect-error
  read.note.length
  return read.lines[0]!.extras.length + read.litres + (read.reading?.unit.length ?? 0)
}

const read = (value: unknown) => { try { return Bill.read(value) } catch (error) { return (error as Error).name } }
console.log(JSON.stringify(JSON.parse(process.argv[2]!).map(read)))
"""


def check_schemas(project):
    protos = project / "shop-protos"
    (protos / "sub").mkdir(parents=True)
    (protos / "shop.PROTO").write_text(SHOP)  # as some Windows tools save it
    (protos / "sub/meter.proto").write_text(METER)
    run("crdtmesh", "classes", protos.name, "--ts_out=src/shop", folder=project)
    (project / "src/shop/read.ts").write_text(PROGRAM)
    run("npx", "tsc", folder=project)

    pool = descriptor_pool.DescriptorPool()
    for file in read_protos(protos).file:
        pool.Add(file)
    bill = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Bill"))
    binary = [json_format.ParseDict(each, bill()).SerializeToString() for each in VALID]
    expected = [payloads.decode(*as_json(pool, "/shop.Bill", each)) for each in binary]
    expected.append(expected[0] | {"lines": [{"sku": "", "extras": [], "colour": "red"}]})
    expected += ["TypeError"] * len(INVALID)
    given = [*VALID, {"lines": [{"colour": "red"}]}, *INVALID]
    assert expected == json.loads(run("node", "dist/shop/read.js", json.dumps(given), folder=project))

"""What `test_contract_streams` shares with other tests."""

from __future__ import annotations

from typing import Any

from google.protobuf.wrappers_pb2 import Int32Value

PROTO = """
syntax = "proto3";
package tour;
import "google/api/annotations.proto";
import "google/protobuf/wrappers.proto";
service Counter {
  rpc Count(google.protobuf.Int32Value) returns (stream google.protobuf.Int32Value) {
    option (google.api.http) = { get: "/count/{value}" };
  }
  rpc Add(stream google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
}
service Clock {
  rpc Count(stream google.protobuf.Int32Value) returns (stream google.protobuf.Int32Value);
  rpc Wait(google.protobuf.StringValue) returns (stream google.protobuf.Int32Value) {
    option (google.api.http) = { post: "/wait" body: "*" };
  }
  rpc Fill(google.protobuf.StringValue) returns (stream google.protobuf.BytesValue);
}
service Desk {
  rpc Sum(stream google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
}
"""


def method(channel: Any, shape: str, name: str) -> Any:
    """A method of the contract."""
    return getattr(channel, shape)(
        f"/tour.{name}",
        request_serializer=lambda message: message.SerializeToString(),
        response_deserializer=lambda data: Int32Value.FromString(data).value,
    )

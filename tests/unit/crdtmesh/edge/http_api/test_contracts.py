"""The response of a streaming method at a REST path."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from unittest.mock import Mock

import pytest
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.contract_call import Answer, ContractCall
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.edge.http_api.contracts import _serve_stream

CONTRACT = """
syntax = "proto3";
import "google/api/annotations.proto";
import "google/api/httpbody.proto";
import "google/protobuf/empty.proto";
service Files {
  rpc Export(google.protobuf.Empty) returns (stream google.api.HttpBody) { option (google.api.http).get = "/export"; }
}
"""


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Transcoding:
    folder = tmp_path_factory.mktemp("files")
    (folder / "files.proto").write_text(CONTRACT)
    return Transcoding(read_protos(folder))


@pytest.mark.parametrize("content_type", ["text/csv", "application/json", "application/x-ndjson", "text/event-stream"])
async def test_raw_chunks_are_sent_unchanged_whatever_their_content_type(files: Transcoding, content_type: str) -> None:
    (binding,) = files.bindings
    kind, chunks = binding.method.output_type, [b'{"na', b'me": 1}']

    async def answers(*_: object) -> AsyncGenerator[Answer]:
        for chunk in chunks:
            body = GetMessageClass(kind)(content_type=content_type, data=chunk)
            yield Answer(f"type.googleapis.com/{kind.full_name}", body.SerializeToString())

    contracts = Mock(transcoding=files, answers=answers)
    request = Mock(headers={}, method="GET")
    reply = await _serve_stream(contracts, binding, Mock(), ContractCall(), request, lambda: 0)

    assert reply.pieces is not None
    assert (content_type, chunks) == (dict(reply.fields)["Content-Type"], [piece async for piece in reply.pieces])

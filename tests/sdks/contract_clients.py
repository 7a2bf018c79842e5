"""Calls the methods of a contract by gRPC, REST or Connect, with messages in protobuf's JSON mapping."""

from __future__ import annotations

import json
import struct
from typing import Any, NamedTuple

import aiohttp
import grpc
from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.services import methods_of
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.trial.local_node import LocalNode

_CODES = {code.value[0]: code.name.lower() for code in grpc.StatusCode}
_ENVELOPE = struct.Struct(">BI")


class Outcome(NamedTuple):
    """The responses of a call, and its status."""

    responses: list[Any]
    code: str = "ok"
    message: str = ""


class ContractClient:
    """The methods `grpc`, `rest` and `connect` take a method's name and its requests."""

    def __init__(self, contract: Transcoding, node: LocalNode) -> None:
        self._node = node
        self._methods = {method.name: (path, method) for path, method in methods_of(contract.services).items()}
        self._rest_paths = {binding.method.name: binding.template.text for binding in contract.bindings}

    def open(self, channel: grpc.aio.Channel, name: str) -> grpc.aio.StreamStreamCall:
        """Starts a gRPC call. On the wire, every kind of method is a pair of streams."""
        path, method = self._methods[name]
        request_class, response_class = GetMessageClass(method.input_type), GetMessageClass(method.output_type)
        return channel.stream_stream(
            path,
            request_serializer=lambda request: ParseDict(request, request_class()).SerializeToString(),
            response_deserializer=lambda data: MessageToDict(response_class.FromString(data)),
        )()

    async def grpc(self, name: str, *requests: Any) -> Outcome:
        responses = []
        async with grpc.aio.insecure_channel(self._node.grpc) as channel:
            call = self.open(channel, name)
            try:
                for request in requests:
                    await call.write(request)
                await call.done_writing()
                while (response := await call.read()) is not grpc.aio.EOF:
                    responses.append(response)
            except grpc.aio.AioRpcError as error:
                return Outcome(responses, error.code().name.lower(), error.details())
        return Outcome(responses)

    async def rest(self, name: str, request: Any) -> Outcome:
        status, body = await self._post(self._rest_paths[name], "application/json", json.dumps(request).encode())
        documents = [json.loads(line) for line in body.splitlines()]
        last = documents[-1] if documents and isinstance(documents[-1], dict) else {}
        error = last if status != 200 else last.get("error")
        return Outcome(documents) if error is None else Outcome(documents[:-1], _CODES[error["code"]], error["message"])

    async def connect(self, name: str, *requests: Any) -> Outcome:
        path, method = self._methods[name]
        texts = [json.dumps(request).encode() for request in requests]
        if not (method.client_streaming or method.server_streaming):
            status, body = await self._post(path, "application/json", *texts)
            found = json.loads(body)
            return Outcome([found]) if status == 200 else Outcome([], found["code"], found["message"])
        framed = b"".join(_ENVELOPE.pack(0, len(text)) + text for text in texts)
        _, body = await self._post(path, "application/connect+json", framed)
        documents = []
        while body:
            end = _ENVELOPE.size + _ENVELOPE.unpack_from(body)[1]
            documents.append(json.loads(body[_ENVELOPE.size : end]))
            body = body[end:]
        error = documents.pop().get("error")
        return Outcome(documents) if error is None else Outcome(documents, error["code"], error["message"])

    async def _post(self, path: str, content_type: str, data: bytes) -> tuple[int, bytes]:
        url, body = f"http://{self._node.http}{path}", b""
        async with aiohttp.request("POST", url, data=data, headers={"Content-Type": content_type}) as response:
            try:
                async for chunk in response.content.iter_any():
                    body += chunk
            except aiohttp.ClientPayloadError:  # a REST stream that fails is left unterminated
                assert b'"error"' in body
            return response.status, body

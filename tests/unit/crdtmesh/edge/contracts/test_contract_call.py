"""How the headers of a contract request reach its action."""

from __future__ import annotations

import json

import pytest

from crdtmesh.edge.contracts.contract_call import HEADERS_SIZE_BYTES_MAX, ContractCall, HeadersTooLarge

AGENT = ("user-agent", "grpc-go/1.86")


def test_each_call_has_its_own_deadline_and_its_client_headers() -> None:
    first, second, last = ContractCall([AGENT], 900), ContractCall([AGENT], 350), ContractCall([AGENT])

    assert {"user-agent": "grpc-go/1.86", "grpc-timeout": "900m"} == json.loads(first.received)
    assert {"user-agent": "grpc-go/1.86", "grpc-timeout": "350m"} == json.loads(second.received)
    assert {"user-agent": "grpc-go/1.86"} == json.loads(last.received)
    assert {"grpc-timeout": "0m"} == json.loads(ContractCall(left_ms=0).received)


def test_credentials_are_not_passed_to_the_action() -> None:
    call = ContractCall([("Authorization", "Bearer secret"), AGENT, ("cookie", "a=b"), ("Proxy-Authorization", "x")])

    assert {"user-agent": "grpc-go/1.86"} == json.loads(call.received)


def test_repeated_headers_are_joined_and_binary_values_are_base64() -> None:
    call = ContractCall([("X-A", "1"), ("x-a", "2"), ("x-b-bin", b"\x00\xff")])

    assert {"x-a": "1, 2", "x-b-bin": "AP8="} == json.loads(call.received)


def test_too_many_headers_are_refused_every_time() -> None:
    for _ in range(2):
        with pytest.raises(HeadersTooLarge, match=str(HEADERS_SIZE_BYTES_MAX)):
            ContractCall([("x-large", "x" * HEADERS_SIZE_BYTES_MAX)])

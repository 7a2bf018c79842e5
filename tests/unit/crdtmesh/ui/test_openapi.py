"""The OpenAPI document of `/mesh/v1/`."""

from __future__ import annotations

import re

import pytest
from openapi_spec_validator import validate

from crdtmesh.sdk.actors.schemas.json_schema import action_schemas
from crdtmesh.sdk.client.cluster import ActionSchema, ActorInfo
from crdtmesh.ui import openapi
from tests.unit.crdtmesh.sdk.actors.schemas.json_schema_helpers import system
from tests.unit.crdtmesh.ui.api_helpers import api

SCHEMAS = tuple(
    ActionSchema(action=each.action, argument=each.argument, answer=each.answer, summary=each.summary)
    for each in action_schemas(system)
)
TILL = ActorInfo(system="my shop", name="till/1", state_type="", actions=(), nodes=("a",), schemas=SCHEMAS)


@pytest.mark.slow
def test_document_is_valid_and_has_a_path_for_each_action() -> None:
    document = openapi.document([TILL])

    validate(document)
    sell = document["paths"]["/mesh/v1/actors/my%20shop/till%2F1/sell"]["post"]
    argument = sell["requestBody"]["content"]["application/json"]["schema"]
    name = argument["properties"]["part"]["$ref"].rpartition("/")[2]
    assert "count" in document["components"]["schemas"][name]["properties"]
    assert "Sells a part." == sell["summary"]


def test_each_path_is_served_by_the_methods_that_it_names() -> None:
    for path, operations in openapi.document([])["paths"].items():
        served = api().routes(re.sub(r"\{\w+\}", "x", path))
        assert {method.upper() for method in operations if method != "parameters"} <= {*served}, path
    assert {f"/mesh/v1/{name}" for name in api()._served} <= {*openapi.document([])["paths"]}

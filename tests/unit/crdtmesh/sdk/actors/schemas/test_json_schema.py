"""JSON Schemas of actions, from annotations of all kinds."""

from __future__ import annotations

import json

from crdtmesh.sdk.actors.schemas.json_schema import action_schemas
from tests.unit.crdtmesh.sdk.actors.schemas.json_schema_helpers import system


def test_each_action_has_argument_and_result_schemas() -> None:
    found = {each.action: each for each in action_schemas(system)}
    sell = json.loads(found["sell"].argument)

    assert ("till", "Sells a part.", {"type": "integer"}) == (
        found["sell"].actor,
        found["sell"].summary,
        json.loads(found["sell"].answer),
    )
    assert ["part", "price"] == sell["required"]
    assert {"enum": ["red", "blue"], "title": "colour", "default": "red"} == sell["properties"]["colour"]
    assert {"$ref": "#/$defs/Part", "title": "part"} == sell["properties"]["part"]
    assert ["name"] == sell["$defs"]["Part"]["required"]
    notes = {"anyOf": [{"type": "array", "items": {"type": "string"}}, {"type": "null"}]}
    assert notes == sell["$defs"]["Part"]["properties"]["notes"]
    assert ("", "") == (found["close"].argument, found["close"].answer)
    assert {"type": "string", "title": "text"} == json.loads(found["note"].argument)
    assert [{"type": "integer"}, {"type": "string"}] == json.loads(found["note"].answer)["prefixItems"]
    assert {"title": "value"} == json.loads(found["anything"].argument)


def test_an_action_that_has_no_schema_does_not_keep_the_others_from_theirs() -> None:
    assert {"sell", "close", "note", "anything"} == {each.action for each in action_schemas(system)}

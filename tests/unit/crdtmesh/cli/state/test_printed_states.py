"""How `state get` prints a single-writer state."""

import json
import sys

import pytest

from crdtmesh.cli.support.values import readable_with
from crdtmesh.sdk.entries.message_fields import MessageFields, no_types

TYPE_URL = "type.googleapis.com/spawn.JSONType"
CAR = {"driver": "Ann"}


@pytest.mark.parametrize(("is_terminal", "expected"), [(True, CAR), (False, {"@type": TYPE_URL, "value": CAR})])
async def test_json_state_is_printed_without_its_type_only_on_a_terminal(monkeypatch, is_terminal, expected):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    text = json.dumps(CAR).encode()
    stored = (TYPE_URL, b"\n" + bytes([len(text)]) + text, {})
    assert expected == json.loads(await readable_with(MessageFields(no_types), "LWWRegister", stored))

"""The outcome that `crdtmesh once` reports when all attempts to write a claim fail."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from crdtmesh.cli.state.once import _Claims
from crdtmesh.sdk.errors import CallError


@pytest.mark.parametrize("first", ["unknown", "not_applied"])
async def test_claim_may_exist_if_any_attempt_had_an_unknown_outcome(first):
    errors = [CallError("failed", outcome=outcome) for outcome in (first, "not_applied", "not_applied")]
    client = SimpleNamespace(timeout=3, state=SimpleNamespace(compare_and_set=AsyncMock(side_effect=errors)))

    with pytest.raises(CallError) as failed:
        await _Claims(client, "jobs", "nightly", None).write(None, "claim")

    assert first == failed.value.outcome
    assert (first == "unknown") == ("crdtmesh state delete jobs/once/nightly" in str(failed.value))

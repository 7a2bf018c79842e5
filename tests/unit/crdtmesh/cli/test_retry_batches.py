"""`crdtmesh calls retry` with more ids than fit into one request."""

import pytest

from crdtmesh.cli.actors.calls import IDS_PER_REQUEST, _in_batches
from crdtmesh.sdk import InvalidRequest


async def test_refusal_in_the_first_batch_does_not_hold_back_the_second():
    ids, sent = tuple(map(str, range(IDS_PER_REQUEST + 1))), []

    async def retry(*batch):
        sent.extend(batch)
        if "0" in batch:
            raise InvalidRequest("'0' has expired", outcome="unknown")
        return [True] * len(batch)

    with pytest.raises(InvalidRequest, match="'0' has expired; calls without"):
        await _in_batches(retry, ids)
    assert list(ids) == sent

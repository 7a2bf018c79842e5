"""Checks that a right program causes no warning in a node's log or in its `status`.

    python -m tests.node_warnings FOLDER [PATTERN ...]

checks a running cluster whose partitions have healed, and whose data and logs are below FOLDER. The patterns are
`caused` of `assert_no_warnings`.
"""

import asyncio
import re
import sys
import time
from collections.abc import Collection, Iterable
from pathlib import Path

from crdtmesh.sdk import CallError, Client
from tests.waits import HANG_S

ABSENT_NODE = (
    r"member\.died|link\.closed|discovery\.unanswered|host\.(disconnected|parent_gone)|state\.not_handed_over"
    r"|call\.failed(?!.*handler_error)|PeerLost|CallTimeout|NodeDraining|NoHost"
)
"""The warnings about a node that the steps have stopped or partitioned: of its peers, its host, and calls to it."""

# These events say that the machine is too busy, which is true in CI.
_BUSY_MACHINE = r"loop\.stalled|host\.late|store\.unreachable"
# These follow from a missed timeout, so they are excused if one of the logs shows that the machine was too busy.
_MISSED_TIMEOUT = rf"{ABSENT_NODE}|host\.killed|actor\.calls_queued|voters\.not_handed_over"
# The only lasting condition in `status` that the machine causes.
_FULL_DISK = "MiB left: free some space"

# A record of the text format with its indented traceback, a record of the JSON format, or a warning of Python.
_WARNING = re.compile(
    r'^(?:\S+ (?:WARNING|ERROR|CRITICAL) .*(?:\n .*)*|\{.*"level": "(?:warning|error|critical)".*|.*\wWarning: .*)',
    re.MULTILINE,
)


async def assert_no_warnings(logs: Iterable[Path], endpoints: Iterable[str] = (), caused: Collection[str] = ()) -> None:
    """Fails if a log has a warning, or if the `status` of a node keeps showing one.

    Args:
        logs: the logs of all nodes of one cluster.
        endpoints: the nodes to ask. All members must be running and reachable.
        caused: patterns of the logged warnings that the steps cause on purpose.
    """
    for endpoint in endpoints:
        shown = await _lasting_warnings(endpoint)
        assert [] == shown, f"{endpoint} shows {shown}"
    texts = [log.read_text() for log in logs]
    assert any(texts), "no log was found"
    logged = unexcused(texts, caused)
    assert [] == logged, "\n".join(logged)


def unexcused(logs: Iterable[str], caused: Collection[str] = ()) -> list[str]:
    """Returns the warnings in these logs that neither the steps nor a busy machine explain."""
    found = [warning for log in logs for warning in _WARNING.findall(log)]
    excuses = [_BUSY_MACHINE, *caused]
    if any(re.search(_BUSY_MACHINE, warning) for warning in found):
        excuses.append(_MISSED_TIMEOUT)
    return [warning for warning in found if not re.search("|".join(excuses), warning)]


async def _lasting_warnings(endpoint: str) -> list[str]:
    """Waits for the end of transient conditions, such as a join or a slow disk. Reported events are in the log."""
    deadline_s = time.monotonic() + HANG_S
    async with Client(endpoint) as client:
        while True:
            try:
                shown = [warning for warning in (await client.status()).warnings if _FULL_DISK not in warning]
            except CallError as error:
                shown = [f"no status: {error}"]
            if not shown or time.monotonic() > deadline_s:
                return shown
            await asyncio.sleep(0.2)


if __name__ == "__main__":
    folder = Path(sys.argv[1])
    sockets = [f"unix:{path}" for path in folder.rglob("node.sock")]
    assert sockets, f"no node runs in {folder}"
    asyncio.run(assert_no_warnings(folder.rglob("*.log"), sockets, [ABSENT_NODE, *sys.argv[2:]]))

"""Each wait that may go on after its timeout is listed, with the reason why it then loses nothing.

While the awaited peer is heard, a timeout is a failure. A new wait that acknowledges something uses
`PeerRequests.ask_heard` or `StandingView.is_owed`. Any other wait gets a row here.
"""

import re
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "crdtmesh"
LENIENT = re.compile(r"requests\.ask_all\(|suppress\([^)]*\b(?:LevelUnreached|TimeoutError)\b")

WAITS = {
    "edge/deletion.py": ["The paced messages before a deletion, whose handler may itself be deleting"],
    "edge/grpc_api/actors/answer_watch.py": ["A pause between two reads"],
    "edge/grpc_api/actors/history.py": ["A long poll, which returns an empty page"],
    "edge/grpc_api/state/selection.py": ["A long poll, which returns the version that its caller has"],
    "engine/catch_up.py": [
        "The read before a deletion or the write of a row, which then fails if the entry is owed",
        "A joining node's read of operation ids, without which a retry is one at a node that lacks the first attempt",
    ],
    "runtime/durable/control/call_commands.py": [
        "A list, which names the silent peers",
        "The retry or skip of a projection's event, which changes nothing if it is not found",
    ],
    "runtime/durable/control/queue_control.py": ["A list or a pause, which names the silent peers"],
    "runtime/topics/paced_calls.py": ["The search for the publishers of those paced messages"],
}


def test_each_wait_that_outlasts_its_timeout_is_listed():
    paths = [path for package in ("runtime", "engine", "edge") for path in (SOURCE / package).rglob("*.py")]
    found = {path.relative_to(SOURCE).as_posix(): len(LENIENT.findall(path.read_text())) for path in paths}

    assert {path: len(reasons) for path, reasons in WAITS.items()} == {path: n for path, n in found.items() if n}

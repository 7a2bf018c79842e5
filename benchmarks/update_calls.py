"""Function calls for each update in a new mesh of three replicas, a cost that does not vary with the machine's load.

The count covers the update, its log record, its push and both peers' work, and includes built-in functions. It needs
plain cores. This file imports only `crdtmesh`, so that it can also measure the checkout of an earlier release:

    PYTHONPATH=CHECKOUT python -P benchmarks/update_calls.py
"""

import cProfile
import random
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.replica import Replica

_NODES: Final = "abc"
_OPERATIONS: Final = {"PNCounter": "increment", "LWWRegister": "set", "ORSet": "add"}
_KEYS: Final = 256
_UPDATES: Final = 2_048
_WALL_MS: Final = 1_750_000_000_000


def _new_mesh() -> dict[str, Replica]:
    rng = random.Random(1)
    mesh = {}
    for name in _NODES:
        replica = Replica(
            ReplicationOptions(), node=name, replica_id=rng.randbytes(16), rng=rng, now_ns=0, wall_ms=_WALL_MS
        )
        replica.load(())
        if hasattr(replica, "succession"):  # as a node does, from version 0.3.0
            replica.succession.begin([])
            replica.compact_ended_runs(is_supported=True)
        for peer in _NODES.replace(name, ""):
            replica.peer_up(peer, now_ns=0)
        mesh[name] = replica
    _drain(mesh)
    return mesh


def _drain(mesh: dict[str, Replica]) -> None:
    """Completes all disk writes, and delivers all messages."""
    while outputs := [(name, output) for name, replica in mesh.items() for output in replica.take_outgoing()]:
        for name, output in outputs:
            if isinstance(output, Persist):
                mesh[name].persisted(output.seq, now_ns=0)
            else:
                mesh[output.peer].receive(output.payload, name, now_ns=0, wall_ms=_WALL_MS)
    for replica in mesh.values():
        replica.take_events()


def calls_per_update(type_name: str, group_size: int) -> float:
    """Returns the mean number of calls if `group_size` updates share a commit."""
    mesh = _new_mesh()
    keys = [EntryKey("shop", f"item-{number}", type_name) for number in range(_KEYS)]
    with cProfile.Profile() as profile:
        for number in range(1, _UPDATES + 1):
            operation = Operation(_OPERATIONS[type_name], (number,))
            mesh["a"].update(keys[number % _KEYS], [operation], ticket=None, wall_ms=_WALL_MS)
            if number % group_size == 0:
                _drain(mesh)
    if len({replica.digest("shop") for replica in mesh.values()}) != 1:
        raise RuntimeError("the replicas did not converge")
    return sum(entry.callcount for entry in profile.getstats()) / _UPDATES


def main() -> None:
    """Prints the count for each type, with single and with grouped updates."""
    for group_size in (1, 64):
        for type_name in _OPERATIONS:
            print(f"{type_name}, {group_size} in a commit: {calls_per_update(type_name, group_size):.0f} calls")


if __name__ == "__main__":
    main()

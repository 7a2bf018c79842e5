"""The sender of a chunked repair learns of a removal between two chunks.

C adds x to a set and removes it. B has only the add, and A has neither event. B requests a repair from A that needs
more chunks than may be in flight. While A waits for the first acknowledgement, it receives both of C's events. The set
is sent in a later chunk, without x. Its context must include the add's dot, which A learned during the session.
Otherwise B keeps x, marks the removal as applied, and the replicas never converge.
"""

from crdtmesh.replication.options import ReplicationOptions
from simulations.scenarios.by_hand import ManualMesh

# Four chunks of 192 KiB may be in flight; these need seven.
LARGE = 64
LARGE_BYTES = 20_000

# A repair of many entries sends the small ones first, as rows. The set would then be sent before A learns of the
# removal, so the threshold is above the number of entries.
OPTIONS = ReplicationOptions(repair_rows_min=2 * LARGE)


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = ManualMesh("a", "b", "c", options=OPTIONS)
    for number in range(LARGE):
        # The hash tag puts these entries in the set's shard, because each shard is repaired separately.
        mesh.update("a", f"{{basket}}large-{number:02}", "LWWRegister", "set", "." * LARGE_BYTES)
    # Written after the large entries, so that it goes into the last chunk.
    mesh.update("a", "basket", "ORSet", "add", "y")
    mesh.lose("a", "b")
    mesh.lose("a", "c")
    mesh.update("c", "basket", "ORSet", "add", "x")
    mesh.deliver("c", "b")
    mesh.update("c", "basket", "ORSet", "remove", "x")
    mesh.lose("c", "b")
    mesh.request_repair("a", "b")
    mesh.deliver("a", "b")
    mesh.deliver("b", "a")
    if not 1 < mesh.waiting("a", "b") < 7:
        return [f"expected a repair that waits for acknowledgements, got {mesh.waiting('a', 'b')} payloads"]
    mesh.deliver("c", "a")
    while mesh.waiting("a", "b") or mesh.waiting("b", "a"):
        mesh.deliver("a", "b")
        mesh.deliver("b", "a")
    mesh.settle()
    expected = ("y",)
    return [
        f"{name} reads {mesh.value(name, 'basket', 'ORSet')!r}, expected {expected!r}"
        for name in mesh.replicas
        if mesh.value(name, "basket", "ORSet") != expected
    ]

"""The sender of a chunked repair learns of a removal between two chunks.

C adds x to a set and removes it. B has only the add, and A has neither event. B requests a repair from A that needs
more chunks than may be in flight. While A waits for the first acknowledgement, it receives both of C's events. The set
is sent in a later chunk, without x. Its context must include the add's dot, which A learned during the session.
Otherwise B keeps x, marks the removal as applied, and the replicas never converge.
"""

from simulations.scenarios.by_hand import Hand

# Four chunks of 192 KiB may be in flight; these need seven.
LARGE = 64
LARGE_BYTES = 20_000


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    hand = Hand("a", "b", "c")
    for number in range(LARGE):
        # The hash tag puts these entries in the set's shard, because each shard is repaired separately.
        hand.update("a", f"{{basket}}large-{number:02}", "LWWRegister", "set", "." * LARGE_BYTES)
    # Written after the large entries, so that it goes into the last chunk.
    hand.update("a", "basket", "ORSet", "add", "y")
    hand.lose("a", "b")
    hand.lose("a", "c")
    hand.update("c", "basket", "ORSet", "add", "x")
    hand.deliver("c", "b")
    hand.update("c", "basket", "ORSet", "remove", "x")
    hand.lose("c", "b")
    hand.ask("a", "b")
    hand.deliver("a", "b")
    hand.deliver("b", "a")
    if not 1 < hand.waiting("a", "b") < 7:
        return [f"expected a repair that waits for acknowledgements, got {hand.waiting('a', 'b')} payloads"]
    hand.deliver("c", "a")
    while hand.waiting("a", "b") or hand.waiting("b", "a"):
        hand.deliver("a", "b")
        hand.deliver("b", "a")
    hand.settle()
    expected = ("y",)
    return [
        f"{name} reads {hand.value(name, 'basket', 'ORSet')!r}, expected {expected!r}"
        for name in hand.replicas
        if hand.value(name, "basket", "ORSet") != expected
    ]

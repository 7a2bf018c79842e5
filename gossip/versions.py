"""Version compatibility: which members can be in one cluster.

A single member with an incompatible version breaks the push/pull of every memberlist agent that knows it, so we do not
admit such a member. Those agents check a whole table before a push/pull and reject all of it. We reject incompatible
members individually, so that one of them cannot isolate us from the rest.

A member that announces no versions, or only some, does the same harm, because memberlist treats a missing version as 0,
which is below every minimum. We therefore fill in the missing versions from our own before gossiping such a member.
"""

from gossip.codec import VERSIONS_SIZE

PROTOCOL_STREAM_PING = 3
PROTOCOL_NACK = 4
PROTOCOL_CRC = 5


def protocol_max(versions: bytes) -> int:
    """Returns the highest protocol version that a member supports, which decides the features used with it."""
    return versions[1] if len(versions) == VERSIONS_SIZE else 1


def are_sane(versions: bytes) -> bool:
    """Whether an announced version vector has a valid protocol range. A vector that is too short passes.

    Source: memberlist's alive rule.
    """
    if len(versions) < 3:
        return True
    low, high = versions[0], versions[1]
    return 0 < low <= high


def completed(ours: bytes, theirs: bytes) -> bytes:
    """Fills in the missing bytes of a version vector from our own versions.

    A missing maximum protocol becomes our current protocol, so that no optional feature is assumed. For example, if we
    announce `01 05 02 02 05 04`, then `01 05` becomes that same vector, and an empty vector becomes `01 02 02 02 05
    04`.
    """
    low, _, current, *application = ours
    return theirs + bytes((low, current, current, *application))[len(theirs) :]


def are_compatible(ours: bytes, theirs: bytes) -> bool:
    """Whether both sides accept the other's current protocol and application version.

    A vector that is too short to compare passes, because other implementations also skip such members.
    """
    if len(theirs) < VERSIONS_SIZE:
        return True
    pairs = ((0, 1, 2), (3, 4, 5))
    return all(
        theirs[low] <= ours[current] <= theirs[high] and ours[low] <= theirs[current] <= ours[high]
        for low, high, current in pairs
    )

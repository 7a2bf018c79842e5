"""Codec of the messages that replicate the steps of shared bases; see `base_exchange`."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.crdts.core.codec import AMOUNT_MAX
from crdtmesh.replication.fields import BINARY, FLAG, Field, Fields, integer, many
from crdtmesh.replication.messages import Form, Kind
from crdtmesh.replication.options import SYSTEMS_KNOWN_MAX

# Limit on the steps in one message. A usual step has one run, so these take about 10 ms to decode.
STEPS_MAX: Final = 64

# Limit on the names in a request. If a tree has more branches, the response repeats steps that the requester has.
LANDMARKS_MAX: Final = 1_024


class Bases(NamedTuple):
    """The sender's replica id, and the checksum of the steps of each system that has any."""

    run: bytes
    checksums: tuple[tuple[str, int], ...]
    wants_reply: bool


class WantSteps(NamedTuple):
    """Requests the steps of a system; see `BaseTree.missing`."""

    system: str
    landmarks: tuple[bytes, ...]
    after: bytes


class Steps(NamedTuple):
    """Encoded steps of a system, parents first. `has_more` says that the receiver should request the rest."""

    system: str
    steps: tuple[bytes, ...]
    has_more: bool


_TEXT: Final = Field(lambda writer, value: writer.text(value), lambda reader: reader.text())

BASES: Final = Fields(Bases, BINARY, many(SYSTEMS_KNOWN_MAX, _TEXT, integer(AMOUNT_MAX)), FLAG)
WANT_STEPS: Final = Fields(WantSteps, _TEXT, many(LANDMARKS_MAX, BINARY), BINARY)
STEPS: Final = Fields(Steps, _TEXT, many(STEPS_MAX, BINARY), FLAG)

FORMS: Final[Mapping[Kind, Form]] = {
    Kind.BASES: Form(BASES.read),
    Kind.WANT_STEPS: Form(WANT_STEPS.read),
    Kind.STEPS: Form(STEPS.read),
}
"""The decoder of each message kind that this module defines."""

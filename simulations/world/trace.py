"""Trace of a run: a stream of events (notes) that is always hashed, and passed to an observer if there is one.

Two runs of one seed are equal when their hashes are. Everything that crosses a boundary of a core is noted. The kinds
of notes, with their fields:

- `call` node, number, route, key, operations; `reply` node, number, outcome, reason, value;
- `datagram` from, to, bytes; `payload` from, to, channel, bytes; `link_up` node, peer, start id; `link_down` node,
  peer, reason;
- `persist` node, group, records; `stored` node, group, error;
- `start` node, number of the start; `fault.<kind>` what it was about: a node, or several with commas between; `mend`;
  `start_refused` node, reason; `exit` node: the end of an orderly stop;
- `member.<change>` at which node, of whom, incarnation; `identity_needed` and others that cores report: node, detail;
- `errand` node, number, actor, way; `errand_ended` node, number, outcome, reason; `heard` node, subscriber, number;
- `stop_actor` node, actor: a request to passivate it;
- `heal` at the end of the faults; `give_up_disks` node, whose: an operator has them taken off the voter list;
- `failed` what production code raised.

Remarks go only to the observer and are not hashed, because they follow from the rest:

- `datagram_sent`, `payload_sent` with the fields of what arrives, or is lost; `applied` node, number of the call;
- `cut`, `open` from, to: a path closes, opens; `lasts` node, what, nanoseconds.
"""

import hashlib
from collections.abc import Callable
from typing import NamedTuple

import msgpack

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler

Field = str | int | bytes


class Note(NamedTuple):
    """One event in the trace.

    Attributes:
        time_ns: the virtual time of the event.
        kind: the kind of event; see the module docstring.
        fields: the details, which depend on the kind.
    """

    time_ns: int
    kind: str
    fields: tuple[Field, ...]

    def as_line(self) -> str:
        """Formats the event for people. Bytes are shown as their length and a digest."""
        shown = " ".join(_shown(field) for field in self.fields)
        return f"{self.time_ns / SECOND_NS:12.6f} {self.kind:<16} {shown}"


Observer = Callable[[Note], None]


class Trace:
    """Collects the notes of one run."""

    __slots__ = ("_hash", "_observer", "_pack", "_scheduler")

    def __init__(self, scheduler: Scheduler, observer: Observer | None = None) -> None:
        self._scheduler = scheduler
        self._hash = hashlib.blake2b(digest_size=16)
        # msgpack prefixes each item with its length or type, so ("ab", "c") and ("a", "bc") hash differently.
        self._pack = msgpack.Packer().pack
        self._observer = observer

    def note(self, kind: str, *fields: Field) -> None:
        """Adds an event at the current time to the hash, and passes it to the observer."""
        self._hash.update(self._pack((self._scheduler.now_ns, kind, fields)))
        if self._observer is not None:
            self._observer(Note(self._scheduler.now_ns, kind, fields))

    def remark(self, kind: str, *fields: Field) -> None:
        """Sends the observer a note that is not hashed. Costs almost nothing if there is no observer."""
        if self._observer is not None:
            self._observer(Note(self._scheduler.now_ns, kind, fields))

    def digest(self) -> str:
        """The hash of all notes so far, in hexadecimal."""
        return self._hash.hexdigest()


def _shown(field: Field) -> str:
    if isinstance(field, bytes):
        return f"[{len(field)}B {hashlib.blake2b(field, digest_size=4).hexdigest()}]"
    return str(field)

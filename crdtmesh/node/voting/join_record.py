"""What a joining node must still know after a restart, when its store is no longer empty.

The file exists from the first hello of a member until the node has its data and has registered as a voter. The stores
of founders have none.

stored data: 0.8.0 wrote `1` into the file, and earlier releases wrote no file.
"""

import contextlib
import json
from dataclasses import dataclass, field

from crdtmesh.persistence.node_files import AWAITS_STATE, NodeFiles


@dataclass
class JoinRecord:
    """The state of an unfinished join.

    Attributes:
        sources: the members whose data this node lacks (`transfer_sources`).
        new_sources: the peers whose data it lacks, and that belonged to no mesh with a majority.
        is_complete: it has caught up with a member, or an operator has removed its last source.
        founders: the only voters that it has met, each with the id of its mesh (`BootstrapStatus.first_voter`).
        origin: the `origins.Claim` of the mesh whose state it is fetching, until its own store says the same.
    """

    sources: set[str] = field(default_factory=set)
    new_sources: set[str] = field(default_factory=set)
    is_complete: bool = False
    founders: dict[str, str] = field(default_factory=dict)
    origin: str = ""

    def encoded(self) -> bytes:
        """Returns the contents of the file."""
        return json.dumps(vars(self), default=sorted).encode()


class JoinFile:
    """Stores a `JoinRecord`.

    Attributes:
        record: the record in memory, which its users change.
        stored: the contents of the file; None if there is none.
    """

    def __init__(self, files: NodeFiles) -> None:
        self._files = files
        self.record = JoinRecord()
        self.stored: bytes | None = None
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError):  # without details, the next hellos decide
            self.stored = files.read(AWAITS_STATE)
            fields = json.loads(self.stored or b"{}")
            self.record = JoinRecord(
                sources=set(fields["sources"]),
                new_sources=set(fields["new_sources"]),
                is_complete=bool(fields["is_complete"]),
                founders=dict(fields["founders"]),
                origin=str(fields.get("origin", "")),
            )

    def write(self, data: bytes | None) -> None:
        """Replaces or deletes the file, before any later commit. After a failure, `stored` is unchanged."""
        if data != self.stored:
            with contextlib.suppress(OSError):
                self._files.write(AWAITS_STATE, data, wait=False)
                self.stored = data

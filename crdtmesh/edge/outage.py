"""What the endpoints do while the node's store does not work. `crdtmesh.node.store_outages` decides when that is."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager


class Outage:
    """The outage of a node's store, as its callers see it.

    Attributes:
        refusal: the message with which requests that need the store are refused; empty while they are accepted.
        is_aside: callers that have another address should use it.
    """

    def __init__(self) -> None:
        self.refusal = ""
        self.is_aside = False
        self._streams: set[Callable[[], object]] = set()

    def change(self, refusal: str, *, is_aside: bool) -> None:
        """Sets the refusal. With `is_aside`, another node can serve, so all streams are dismissed."""
        has_stepped_aside = is_aside and not self.is_aside
        self.refusal, self.is_aside = refusal, is_aside
        if has_stepped_aside:
            for dismiss in list(self._streams):
                dismiss()

    @contextmanager
    def dismissing(self, dismiss: Callable[[], object]) -> Iterator[None]:
        """Registers a stream for the duration of the block. Calls `dismiss` if the node has stepped aside, or does."""
        if self.is_aside:
            dismiss()
        self._streams.add(dismiss)
        try:
            yield
        finally:
            self._streams.discard(dismiss)

"""Why a client has no connection, and whether its calls should wait for one."""

from collections.abc import Sequence

from crdtmesh.sdk.errors import CallError, Forbidden, NotConnected, NotTrusted


class ClientUnusable(NotConnected):
    """The client was closed, or is used from a process or event loop in which it cannot work."""


class UnresolvedName(NotConnected):
    """The system can't resolve the host name. It is retried, because a name may exist only while its machine is on."""


class NodeTooOld(NotConnected):
    """The node's version is older than this SDK supports."""


def is_final(error: CallError) -> bool:
    """Whether a retry with the same client would fail in the same way, unless a person intervenes."""
    return isinstance(error, ClientUnusable | Forbidden | NodeTooOld | NotTrusted)


class ConnectFailures:
    """The latest failure to connect to each address, since the client was last connected.

    Args:
        addresses: all addresses of the client.
        hint: advice that is appended to the message if no node answers.
    """

    def __init__(self, addresses: Sequence[str], hint: str) -> None:
        self._count = len(set(addresses))
        self._hint = hint
        self._errors: dict[str, CallError] = {}
        self._was_connected = False

    def add(self, address: str, error: CallError) -> None:
        """Records a failed attempt."""
        self._errors.pop(address, None)
        self._errors[address] = error

    def connected(self) -> None:
        """Records a successful attempt."""
        self._errors.clear()
        self._was_connected = True

    def take_rejection(self) -> CallError | None:
        """Returns the error with which waiting calls fail now, or None if they should wait for further attempts.

        Calls fail only after every address has failed. Returning an error clears these failures, so every address is
        tried again before the next error. A client that was connected before keeps waiting after TLS failures, because
        during a rotation of certificates the two sides may briefly distrust each other, or a file may be missing.
        """
        if len(self._errors) < self._count:
            return None
        rejection: CallError
        if forbidden := [each for each in self._errors.values() if isinstance(each, Forbidden)]:
            rejection = Forbidden(str(forbidden[-1]), outcome="not_applied")
        elif self._are_all(NodeTooOld) or (self._are_all(NotTrusted) and not self._was_connected):
            rejection = self.error("")
        else:
            return None
        self._errors.clear()
        return rejection

    def error(self, reason: str) -> NotConnected:
        """Returns the error of a call that found no node in time. `reason` is its message if no attempt has failed."""
        if not self._errors:
            return NotConnected(reason, outcome="not_applied")
        *others, last = self._errors.values()
        # Rejections are always named, because they need a fix even if the last address is only down.
        message = "; ".join(dict.fromkeys(map(str, [*filter(is_final, others), last])))
        for final in (NodeTooOld, NotTrusted):
            if self._are_all(final):
                return final(message, outcome="not_applied")
        hint = "" if isinstance(last, UnresolvedName) else self._hint
        return NotConnected(message + hint, outcome="not_applied")

    def _are_all(self, kind: type[CallError]) -> bool:
        return sum(isinstance(each, kind) for each in self._errors.values()) == self._count

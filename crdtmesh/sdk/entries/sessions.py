"""Session guarantees (read-your-writes, monotonic reads), based on the tokens in a node's responses."""

import threading
from collections.abc import Collection, Coroutine
from typing import Any, Final

from crdtmesh.common.durations import Duration
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.unary import Unary

# Threads of a blocking client may share a session. The lock is not an attribute, so that sessions can be pickled.
_CHANGING: Final = threading.RLock()


class Session:
    """Gives a client read-your-writes and monotonic reads across nodes.

    Pass the session to reads and updates. A read then waits, up to its timeout, until its node has all changes that
    earlier calls in the session saw or made. Updates never wait. If calls run concurrently, a read includes the calls
    that had finished when it started.
    """

    __slots__ = ("_tokens",)

    def __init__(self) -> None:
        self._tokens: dict[str, list[str]] = {}

    def tokens(self, system: str) -> list[str]:
        """Returns the session tokens (replication positions) that a read of this system must wait for, oldest first."""
        return list(self._tokens.get(system, ()))

    def saw(self, system: str, token: str, *, before: Collection[str] | None = None, has_awaited: bool = False) -> None:
        """Records the session token of a response, and drops the older tokens that it makes redundant.

        Args:
            system: the system that was queried.
            token: in the format SHARD-DISK.TOKEN, where DISK identifies the responding node's store. It covers the
                tokens of the same shard and disk that the session had when the call began.
            before: the session's tokens when the call began; None for its current tokens.
            has_awaited: the call waited for those tokens, so the new token also covers the shard's other disks.
        """
        if not token:
            return
        beginning = _shard_of(token) if has_awaited else token.partition(".")[0]
        with _CHANGING:
            present = self._tokens.get(system, [])
            known = present if before is None else before
            included = {
                each for each in known if beginning == (_shard_of(each) if has_awaited else each.partition(".")[0])
            }
            self._tokens[system] = [each for each in present if each not in included and each != token] + [token]


def in_session(
    unary: Unary, method: str, request: Any, timeout: Duration | None, *, session: Session | None, system: str
) -> Coroutine[Any, Any, Any]:
    """Calls a mutating method of `State`, and records the response's token in the session.

    The session also keeps the token of an error that leaves the outcome of the change unknown.

    Raises:
        CallError: one of its subclasses.
    """
    call = unary(method, request, timeout)
    return call if session is None else _seen(call, session, system)


async def _seen(call: Coroutine[Any, Any, Any], session: Session, system: str) -> Any:
    before = session.tokens(system)
    try:
        response = await call
    except CallError as error:
        session.saw(system, error.token, before=())
        raise
    session.saw(system, response.token, before=before)
    return response


def _shard_of(token: str) -> str:
    """Returns the shard of a session token, SHARD-DISK.TOKEN."""
    return token.partition(".")[0].partition("-")[0]

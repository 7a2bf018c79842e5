"""Sessions: a client's reads and updates so far, by the tokens of the answers that it got."""

from __future__ import annotations

from collections.abc import Collection, Coroutine
from typing import Any

from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.unary import Unary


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
        """The tokens that a read of this system has to wait for; that of the last answer is the last."""
        return list(self._tokens.get(system, ()))

    def saw(self, system: str, token: str, *, before: Collection[str] | None = None, has_awaited: bool = False) -> None:
        """Takes the token of an answer, which replaces those that it includes.

        Args:
            system: that was asked.
            token: SHARD-DISK.TOKEN. It includes the tokens of the same shard and disk that were there when its call
                began.
            before: the tokens that were there then; None for all that are there now.
            has_awaited: the call has waited for those, so the token includes the ones of other disks, too.
        """
        if not token:
            return
        kept = self._tokens.get(system, [])
        known = kept if before is None else before
        beginning = _shard_of(token) if has_awaited else token.partition(".")[0]
        included = {each for each in known if beginning == (_shard_of(each) if has_awaited else each.partition(".")[0])}
        self._tokens[system] = [each for each in kept if each not in included and each != token] + [token]


def in_session(
    unary: Unary, method: str, request: Any, timeout: float | None, *, session: Session | None, system: str
) -> Coroutine[Any, Any, Any]:
    """Calls a method of `State` that changes something; the session keeps the token of its answer.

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
    """The part of a token that names its shard; nodes of 0.1.0 name nothing else before the full stop."""
    return token.partition(".")[0].partition("-")[0]

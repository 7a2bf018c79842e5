"""Resumption of streamed calls: a watch, answers or a subscription continue when their node or connection ends.

A reader waits for its first node as long as a call may take, and so for the next one when that has gone, unless its
`patience` says otherwise: a node that is restarted is back after seconds or after a night.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Any, Final, Self

import grpc.aio

from crdtmesh.sdk.errors import (
    CallError,
    ConnectionLost,
    HostLost,
    NodeDraining,
    NoHost,
    NotConnected,
    NotTrusted,
    PeerLost,
    UnknownActor,
)
from crdtmesh.sdk.transport.cancellation import kept_cancellation
from crdtmesh.sdk.transport.connection import Backoff
from crdtmesh.sdk.transport.node_stream import NodeStream
from crdtmesh.sdk.transport.times import deadline_in
from crdtmesh.sdk.transport.unary import call_error

_HOSTLESS: Final = (HostLost, NoHost, PeerLost, UnknownActor)
"""The errors that a node gives while the actor hosts beside it are still on their way back."""


class Dialer:
    """Finds the node for each attempt of one reader.

    Args:
        nodes: the client's connection.
        timeout_s: how long the first node may take to answer, in seconds.
        patience_s: how long any later one may, `math.inf` for ever; None for as long as the first.

    Raises:
        ValueError: the patience is negative.
    """

    def __init__(self, nodes: NodeStream, *, timeout_s: float, patience_s: float | None) -> None:
        if patience_s is not None and not patience_s >= 0:  # NaN is no time either
            raise ValueError(f"expected a patience of 0 seconds or more, got {patience_s}")
        self._nodes = nodes
        self._timeout_s = timeout_s
        self._patience_s = timeout_s if patience_s is None else patience_s
        self._channel: Any = None

    async def channel(self, failure: CallError | None) -> Any:
        """The channel to a node that is connected.

        Args:
            failure: the error that ended the attempt before; None for the first one.

        Raises:
            NotConnected: there was no node in time, or the client was closed.
        """
        if isinstance(failure, NodeDraining):
            self._nodes.leave(self._channel)
        wait_s = self._timeout_s if self._channel is None else self._patience_s
        deadline = None if wait_s == math.inf else deadline_in(wait_s)
        await self._nodes.connected(deadline)
        while self._nodes.channel is None:  # it broke before this task had its turn
            await asyncio.sleep(0)
            await self._nodes.connected(deadline)
        self._channel = self._nodes.channel
        return self._channel


class Resumed:
    """The messages of a streamed call, which is made again whenever its node or its connection ends.

    An iterator with a plain `close`, not a generator: one that is dropped with its event loop has nothing to await.

    Args:
        open_call: makes the call; gets the error that ended the one before, None for the first.
        what: the call's name in error messages.
        hosts_timeout_s: how long a node that came back may lack the actor's host, in seconds.
    """

    def __init__(
        self, open_call: Callable[[CallError | None], Awaitable[Any]], what: str, *, hosts_timeout_s: float = 0.0
    ) -> None:
        self._open_call = open_call
        self._what = what
        self._hosts_timeout_s = hosts_timeout_s
        self._backoff = Backoff()
        self._call: Any = None
        self._messages: Any = None
        # The error that ended the last call, until the next one has brought a message.
        self._failure: CallError | None = None
        self._hosts_until = 0.0

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        """The next message.

        Raises:
            CallError: the node refused or ended the call, or `open_call` found no node.
        """
        while True:
            if self._call is None:
                self._call = await self._open_call(self._failure)
                self._messages = aiter(self._call)
            try:
                message = await self._read()
            except CallError as error:
                self.close()
                self._judge(error)
                await asyncio.sleep(self._backoff.next_s())
            else:
                self._backoff.reset()
                self._failure = None
                return message

    def close(self) -> None:
        """Ends the call."""
        if self._call is not None:
            self._call.cancel()
            self._call = self._messages = None

    async def _read(self) -> Any:
        try:
            with kept_cancellation():
                return await anext(self._messages)
        except StopAsyncIteration:
            raise ConnectionLost(f"the node ended the {self._what}", outcome="not_applied") from None
        except grpc.aio.AioRpcError as error:
            raise call_error(error) from None
        except asyncio.CancelledError:
            # A channel that is closed cancels its calls, which looks like a cancellation of ours.
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise
            raise ConnectionLost("the connection broke", outcome="not_applied") from None

    def _judge(self, error: CallError) -> None:
        """Raises the error if another attempt would not help."""
        now = asyncio.get_running_loop().time()
        if _is_passing(error):
            self._hosts_until = 0.0
        elif self._failure is None or not isinstance(error, _HOSTLESS):
            raise error
        else:
            self._hosts_until = self._hosts_until or now + self._hosts_timeout_s
            if now >= self._hosts_until:
                raise error
        self._failure = error


def _is_passing(error: CallError) -> bool:
    """Whether another attempt may succeed, at this node or at another one."""
    return isinstance(error, ConnectionLost | NodeDraining | NotConnected) and not isinstance(error, NotTrusted)

"""Closes the connection of a client that is dropped without `close`, as Python does for a file.

The connection's own task keeps it alive, so the client is what is tracked. Whatever uses the connection must therefore
refer to its client, and the client must not refer to itself, because a cycle may wait long for the garbage collector.
"""

import contextlib
import weakref
from collections.abc import Callable
from typing import Any, Generic, TypeVar, cast

from crdtmesh.sdk.transport.connection import is_forked_after_connect
from crdtmesh.sdk.transport.node_stream import NodeStream

T = TypeVar("T")


def close_with(client: object, stream: NodeStream) -> None:
    """Closes a stream when nothing refers to its client any more."""
    # Not at exit, because the program's own exit handlers may still use the client.
    weakref.finalize(client, _close_soon, stream).atexit = False


def _close_soon(stream: NodeStream) -> None:
    """Runs in any thread, at any moment, so it must neither block nor take a lock."""
    if stream.loop is not None and not is_forked_after_connect():
        with contextlib.suppress(RuntimeError):  # the loop is closed
            stream.loop.call_soon_threadsafe(stream.begin_close)


class assignable_property(Generic[T]):  # noqa: N801 - a decorator, as `property` is
    """An attribute that is computed at each access. Unlike a `property`, it can be assigned, as a test's mock is."""

    def __init__(self, compute: Callable[[Any], T]) -> None:
        self._compute = compute
        self.__doc__ = compute.__doc__

    def __get__(self, instance: object, owner: type) -> T:
        return cast("T", self) if instance is None else self._compute(instance)

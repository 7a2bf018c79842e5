"""Runs a system's lifespan around the work of a host."""

import contextlib
import logging
from collections.abc import AsyncIterator, Iterator

from crdtmesh.observability import logs
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.client.actor_lists import IN_LIFESPAN
from crdtmesh.sdk.errors import DefinitionError

log = logging.getLogger("crdtmesh.sdk.host")


@contextlib.asynccontextmanager
async def lifespan_of(system: System) -> AsyncIterator[None]:
    """Enters the system's lifespan, if it has one.

    An error of the block is not thrown into the lifespan, so the code after its `yield` runs without a `finally`.

    Raises:
        DefinitionError: the lifespan raised, or is not an async context manager.
    """
    stack = contextlib.AsyncExitStack()
    if system.lifespan is not None:
        token = IN_LIFESPAN.set(True)
        try:
            with _reporting_failure(system, "start"):
                await stack.enter_async_context(system.lifespan(system))
        finally:
            IN_LIFESPAN.reset(token)
    try:
        yield
    finally:
        with _reporting_failure(system, "stop"):
            await stack.aclose()


@contextlib.contextmanager
def _reporting_failure(system: System, step: str) -> Iterator[None]:
    try:
        yield
    except (Exception, SystemExit) as error:
        logs.event(log, logging.ERROR, "host.lifespan_failed", exc_info=error, system=system.name)
        raise DefinitionError(
            f"the lifespan of {system.name!r} failed to {step}: {type(error).__name__}: {error}"
        ) from error

"""Findings, and the polling that tells a fault from a slow machine."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import TypeVar

T = TypeVar("T")

# How long the mesh may take to settle. The slowest documented recovery takes about 30 s.
PATIENCE_S: ContextVar[float] = ContextVar("patience", default=120.0)


class Finding(Exception):
    """A difference between the mesh and the model. Findings with the same `check` count as the same fault."""

    def __init__(self, check: str, detail: str) -> None:
        super().__init__(f"{check}: {detail}")
        self.check = check


async def until(name: str, check: Callable[[], Awaitable[T]]) -> T:
    """Repeats a check until it passes, and returns its result. Raises a `Finding` with its last failure otherwise."""
    began_s = time.monotonic()
    while True:
        waited_s = time.monotonic() - began_s
        try:
            async with asyncio.timeout(max(PATIENCE_S.get(), 30)):
                return await check()
        except Exception as error:
            if waited_s > PATIENCE_S.get():
                raise Finding(name, f"{type(error).__name__}: {error}"[:1500]) from error
        await asyncio.sleep(0.1 + waited_s / 8)

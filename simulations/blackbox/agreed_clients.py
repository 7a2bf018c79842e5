"""Black-box clients of linearizable registers (seats that change holder) and of locks."""

import asyncio
import itertools
import math
from typing import Any, Final

from crdtmesh.sdk.errors import CallError, CallTimeout, LockLost, LockTaken
from crdtmesh.sdk.handles.locks import Lock
from simulations.blackbox.clients import ATTEMPTS_MAX, STATE_TIMEOUT_S, WITH_ID, Client
from simulations.blackbox.record import Kind, Request

AGREED: Final = "LWWRegister"

LOOKS: Final = 0.2

LOCK_TTL_S_MIN: Final = 1.5
LOCK_TTL_S_MAX: Final = 5.0


class SeatClient(Client):
    """Takes a seat (a register that names its holder) by compare-and-set from the last seen holder, at any node."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        # The last known holder of each seat.
        self._seen: dict[str, str] = {}

    async def _once(self) -> None:
        rng = self._rng
        seat = f"{self._mesh.prefix}seat-{rng.randrange(self._plan.targets)}"
        if rng.random() < LOOKS:
            look = self._request(Kind.LOOK, seat)
            await self._answered(look, lambda: self._look(look))
        else:
            taking = self._request(Kind.SWAP, seat, expected=self._seen.get(seat, ""))
            if rng.random() < WITH_ID:
                taking.operation_id = f"once-{taking.element}"
            await self._answered(taking, lambda: self._take(taking))

    async def _look(self, request: Request) -> str:
        state = self._mesh.state(request.node)
        entry = await state.get(self._mesh.system, request.target, AGREED, read="majority", timeout=STATE_TIMEOUT_S)
        self._seen[request.target] = found = "" if entry is None else str(entry.value)
        return found

    async def _take(self, request: Request) -> tuple[bool, str]:
        """Returns whether the seat was taken, and its holder. Retries with the same operation id at any node."""
        was_unsure = False
        for attempt in range(ATTEMPTS_MAX):
            state = self._mesh.state(request.node if attempt == 0 else self._rng.choice(self._mesh.names))
            try:
                written = await state.compare_and_set(
                    *(self._mesh.system, request.target, request.expected or None, request.element),
                    operation_id=request.operation_id,
                    timeout=STATE_TIMEOUT_S,
                )
            except CallError as error:
                was_unsure = was_unsure or error.outcome == "unknown"
                if not was_unsure or not request.operation_id:
                    raise
                if attempt == ATTEMPTS_MAX - 1:
                    raise CallError(f"after {ATTEMPTS_MAX} attempts: {error}", outcome="unknown") from None
            else:
                self._seen[request.target] = str(written.value or "")
                return written.applied, str(written.value or "")
            await asyncio.sleep(self._rng.uniform(0.0, 1.0))
        raise AssertionError("the last attempt returns or raises")


class _LoopTimeLock(Lock):
    """A lock whose lease ends by the loop's clock alone, because a simulation may run slower than real time."""

    def _has_expired(self) -> bool:
        return self._until_monotonic != math.inf and asyncio.get_running_loop().time() >= self._until


class LockClient(Client):
    """Holds locks for a while, renews them elsewhere if its node fails, and loses some in partitions."""

    in_flight_max = 2

    async def _once(self) -> None:
        rng, mesh = self._rng, self._mesh
        request = self._request(Kind.HOLD, f"{mesh.prefix}lock-{rng.randrange(self._plan.targets)}")
        ttl_s = rng.uniform(LOCK_TTL_S_MIN, LOCK_TTL_S_MAX)
        lock = _LoopTimeLock(
            *(mesh.state(request.node), None, (mesh.system, request.target)),
            ttl=ttl_s,
            wait=rng.uniform(0.0, self._plan.timeout_s_max),
            rng=rng,
            place=f"client {self._number}",
            others=lambda: map(mesh.state, itertools.cycle(name for name in mesh.names if name != request.node)),
        )

        async def take() -> int:
            try:
                return await lock.__aenter__()
            except LockTaken as taken:
                raise CallTimeout(str(taken), outcome="not_applied") from None

        await self._answered(request, take)
        if request.answer:
            try:
                await asyncio.sleep(rng.uniform(0.0, 2 * ttl_s))
                await lock.__aexit__(None, None, None)
            except asyncio.CancelledError as lost:
                try:
                    await lock.__aexit__(type(lost), lost, None)
                except LockLost:
                    return
                raise

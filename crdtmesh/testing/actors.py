"""Runs actors in a test without a node, using the real host's code for turns.

    async def test_an_order_takes_from_the_stock() -> None:
        kit = ActorTestKit(system)
        await kit.actor(Stock, "milk").add(5)
        assert 3 == await kit.actor(Order, "anna").place("milk", 2)

Each kit starts empty. It has no timers, consistency levels, policies or other nodes.
Projections get the events of a call before that call returns, or with concurrent calls, when the last turn has ended.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections import deque
from collections.abc import Mapping
from typing import Any, NamedTuple, TypeVar, overload

from crdtmesh.common.call_metadata import EVENT_METADATA, WAITING_METADATA
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.refusals import for_caller, with_refusal
from crdtmesh.sdk.actors.call_options import answer_as
from crdtmesh.sdk.actors.context import AnswerT
from crdtmesh.sdk.actors.proxy import ActorProxy
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.actors.typed_proxy import proxy_of
from crdtmesh.sdk.errors import CallError, CallTimeout, error_for
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.turns import TIMEOUT_DEFAULT_S, Turns
from crdtmesh.sdk.modes import ANY_CLASS
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2

A = TypeVar("A")

_HANDLE = 1
"""The handle of every name. One is enough, because each batch has one turn and rebinds its names."""


class Asked(NamedTuple):
    """An effect that the kit records instead of running: a delayed call or a broadcast.

    Attributes:
        target: the actor, or the topic.
        action: the action to call; empty for a broadcast.
        value: the payload.
    """

    target: str
    action: str
    value: Any


class _Delivery(NamedTuple):
    """An event that a handler of a projection has yet to get."""

    projection: ActorRef
    action: str
    source: ActorRef
    value: tuple[str, bytes]
    metadata: dict[str, str]


class ProjectionFailed(AssertionError):
    """A projection's handler failed in an `ActorTestKit`. A node would retry the event and report the projection."""


class ActorTestKit:
    """The actors of one system, in this process and in the event loop of the test.

    Args:
        system: the system under test. Calls to other systems raise `UnknownActor`.

    Attributes:
        asked: the delayed calls and broadcasts that turns have requested, in order.
    """

    def __init__(self, system: System) -> None:
        self.asked: list[Asked] = []
        self._system = system
        users = {name: spec.actor_class() for name, spec in system.actors.items() if not spec.is_template}
        self._turns = Turns(system, users, _Calls(self), answered=self._hand_out)
        self._numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[tuple[str, bytes, pb.TurnEffects]]] = {}
        self._actors: dict[int, ActorRef] = {}  # the actor of each turn in flight
        self._type_urls = {0: ""}
        self._places: dict[ActorRef, int] = {}  # the sequence number of each actor's latest event
        self._undelivered: deque[_Delivery] = deque()
        self._is_delivering = False

    @overload
    def actor(self, system: str, name: str, *, parent: str = "", timeout: float | None = None) -> ActorProxy: ...
    @overload
    def actor(self, system: type[A], name: str, *, parent: str = "", timeout: float | None = None) -> A: ...
    def actor(self, system: Any, name: str, *, parent: str = "", timeout: float | None = None) -> Any:
        """Returns a proxy whose methods call the actor's actions, like `Client.actor`."""
        return proxy_of(self, system, name, parent, timeout)

    async def invoke(
        self,
        system: str,
        actor: str,
        action: str,
        argument: Any = None,
        *,
        parent: str = "",
        timeout: float | None = None,  # noqa: ASYNC109 - as of `Client.invoke`
        returns: type[AnswerT] = ANY_CLASS,
    ) -> AnswerT:
        """Calls an action and waits for its result, as `Client.invoke` does.

        Raises:
            CallError: one of its subclasses.
            ProjectionFailed: a projection's handler failed on an event.
        """
        type_url, payload = payloads.encode(argument)
        deadline = asyncio.get_running_loop().time() + (TIMEOUT_DEFAULT_S if timeout is None else timeout)
        type_url, payload = await self.call(
            ActorRef(system, actor, parent), action, type_url=type_url, payload=payload, deadline=deadline
        )
        return answer_as(type_url, payload, returns, action)

    async def call(
        self,
        actor: ActorRef,
        action: str,
        *,
        type_url: str,
        payload: bytes,
        deadline: float,
        metadata: Mapping[str, str] | None = None,
        caller: ActorRef | None = None,
    ) -> tuple[str, bytes]:
        """Makes one call with an encoded payload. Used by `invoke` and by calls between actors."""
        if actor.system != self._system.name or (actor.parent or actor.name) not in self._system.actors:
            raise error_for(
                "unknown_actor", f"{actor} is not an actor of the system {self._system.name!r}", "not_applied"
            )
        if any(actor == self._actors.get(int(each.partition("/")[2])) for each in _waiting(metadata)):
            message = f"actor {actor} waits for this call, which would wait for it in turn"
            raise error_for("invalid_request", message, "not_applied")
        number = next(self._numbers)
        self._actors[number] = actor
        answer = self._waiting[number] = asyncio.get_running_loop().create_future()
        extra = pb.TurnExtra(turn=number, metadata=metadata)
        if caller is not None:
            extra.caller.CopyFrom(_id(caller))
        names = (pb.Binding(handle=_HANDLE, actor=_id(actor)), pb.Binding(handle=_HANDLE, action=action))
        batch = pb.TurnBatch(
            bindings=(*names, pb.Binding(handle=_HANDLE, type_url=type_url)),
            turn=[number],
            actor=[_HANDLE],
            action=[_HANDLE],
            type_url=[_HANDLE],
            payload=[payload],
            extras=[extra],
        )
        self._turns.spawn(self._run(batch))
        try:
            async with asyncio.timeout_at(deadline):
                found, data, effects = await answer
        except TimeoutError:
            self._turns.accept(pb.TurnBatch(cancelled=[number]))
            raise CallTimeout(f"{action} of {actor} did not answer in time", outcome="unknown") from None
        except CallError:
            del self._actors[number]
            await self._deliver()  # calls that the failed turn made have taken effect
            raise
        finally:
            del self._waiting[number]
            self._actors.pop(number, None)
        self._record(actor, action, caller, effects, (type_url, payload))
        await self._deliver()
        workflow = effects.workflow
        for effect in workflow.effects:
            await self._effect(effect.request, actor)
        if workflow.HasField("broadcast"):
            message = workflow.broadcast
            self.asked.append(
                Asked(message.channel_group, "", payloads.decode(message.value.type_url, message.value.value))
            )
        if workflow.HasField("pipe"):
            target = ActorRef(actor.system, workflow.pipe.actor, workflow.pipe.register_ref)
            action, type_url, payload = workflow.pipe.action_name, found, data
        elif workflow.HasField("forward"):
            target = ActorRef(actor.system, workflow.forward.actor, workflow.forward.register_ref)
            action = workflow.forward.action_name
        else:
            return found, data
        return await self.call(target, action, type_url=type_url, payload=payload, deadline=deadline, caller=actor)

    def _record(
        self,
        actor: ActorRef,
        action: str,
        caller: ActorRef | None,
        effects: pb.TurnEffects,
        argument: tuple[str, bytes],
    ) -> None:
        """Queues a turn's events for the projections that follow its actor."""
        declared = actor.parent or actor.name
        if not self._system.actors[declared].has_history:
            return
        events = [(event.name, (event.value.type_url, event.value.value)) for event in effects.events]
        if not events and effects.HasField("state"):  # the call itself is the event
            events = [("", argument)]
        handlers = [
            (ActorRef(actor.system, name), handler.name)
            for name, spec in self._system.actors.items()
            for handler in spec.actions.values()
            if declared in dict(handler.follows)
        ]
        for name, value in events:
            place = self._places[actor] = self._places.get(actor, 0) + 1
            facts = {"place": place, "at": time.time_ns() // 1_000_000, "name": name, "action": action}
            facts["caller"] = "local" if caller is None else str(caller)
            metadata = {f"{EVENT_METADATA}.{label}": str(fact) for label, fact in facts.items() if fact}
            self._undelivered += [_Delivery(*handler, actor, value, metadata) for handler in handlers]

    async def _deliver(self) -> None:
        """Delivers queued events in order. Does nothing while a turn is running, because it may be a projection's.

        Raises:
            ProjectionFailed: a handler raised.
        """
        if self._actors or self._is_delivering:
            return
        self._is_delivering = True
        try:
            while self._undelivered:
                projection, action, source, (type_url, payload), metadata = self._undelivered.popleft()
                deadline = asyncio.get_running_loop().time() + TIMEOUT_DEFAULT_S
                try:
                    await self.call(
                        *(projection, action),
                        type_url=type_url,
                        payload=payload,
                        deadline=deadline,
                        metadata=metadata,
                        caller=source,
                    )
                except CallError as error:
                    raise ProjectionFailed(
                        f"{action} of {projection} failed at an event of {source}: {error}"
                    ) from error
        finally:
            self._is_delivering = False

    async def _effect(self, request: protocol_pb2.InvocationRequest, caller: ActorRef) -> None:
        """Runs a one-way call and ignores its failure. A delayed call is only recorded."""
        target, value = request.actor.id, request.value
        if request.scheduled_to:
            self.asked.append(Asked(target.name, request.action_name, payloads.decode(value.type_url, value.value)))
            return
        deadline = asyncio.get_running_loop().time() + TIMEOUT_DEFAULT_S
        ref = ActorRef(target.system, target.name, target.parent)
        with contextlib.suppress(CallError):
            await self.call(
                *(ref, request.action_name),
                type_url=value.type_url,
                payload=value.value,
                deadline=deadline,
                caller=caller,
            )

    async def _run(self, batch: pb.TurnBatch) -> None:
        self._turns.accept(batch)
        waiting = self._turns.run()
        self._hand_out()
        if waiting is not None:
            await self._turns.finish(waiting)

    def _hand_out(self) -> None:
        """Delivers finished answers to their callers."""
        for batch in self._turns.answers.take_batches():
            self._type_urls |= {binding.handle: binding.type_url for binding in batch.bindings}
            effects = {each.turn: each for each in batch.effects}
            handles, contents = batch.type_url or [0] * len(batch.turn), batch.payload or [b""] * len(batch.turn)
            for turn, handle, payload in zip(batch.turn, handles, contents, strict=True):
                if (answer := self._waiting.get(turn)) is not None and not answer.done():
                    answer.set_result((self._type_urls[handle], payload, effects.get(turn, pb.TurnEffects())))
            for failed in batch.failures:
                if (answer := self._waiting.get(failed.turn)) is not None and not answer.done():
                    answer.set_exception(_error(failed))


class _Calls(HostCalls):
    """Routes the calls between actors to the kit instead of a node."""

    def __init__(self, kit: ActorTestKit) -> None:
        super().__init__("127.0.0.1:1")
        self.run = "kit"
        self._kit = kit

    @property
    def stream(self) -> Any:
        """The kit, which makes the calls."""
        return self._kit


def _waiting(metadata: Mapping[str, str] | None) -> list[str]:
    return (metadata or {}).get(WAITING_METADATA, "").split()


def _id(actor: ActorRef) -> actor_pb2.ActorId:
    return actor_pb2.ActorId(system=actor.system, name=actor.name, parent=actor.parent)


def _error(failed: pb.TurnFailure) -> CallError:
    """Converts a turn's failure to the error that its caller gets."""
    code = ErrorCode.UNKNOWN_ACTION if failed.unknown_action else ErrorCode.HANDLER_ERROR
    words = with_refusal(failed.message, failed.refusal)
    failure = for_caller(CallFailure(failed.turn, code, Outcome.NOT_APPLIED, words))
    return error_for(failure.code.name.lower(), failure.message, "not_applied", failure.refusal)

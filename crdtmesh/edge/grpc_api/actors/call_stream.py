"""One `Actors.InvokeStream`: batches of calls in, batches of replies out."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import compress, repeat
from typing import Any, Final

import grpc

from crdtmesh.common.call_metadata import VIA_METADATA, excess_of
from crdtmesh.common.levels import NODE_METADATA
from crdtmesh.edge.access import LOCAL, Access, current
from crdtmesh.edge.adapters.json_arguments import ContractTypes
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.calls.errors import failure_to_proto
from crdtmesh.edge.grpc_api.calls.json_replies import JsonReplies
from crdtmesh.edge.grpc_api.calls.pump import Pump
from crdtmesh.edge.grpc_api.calls.shortcuts import each, passed
from crdtmesh.edge.grpc_api.calls.tasks import companion
from crdtmesh.edge.site_calls import caller_refusal, with_site
from crdtmesh.engine.engine import Engine
from crdtmesh.observability import tracing
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import (
    NO_PAYLOAD,
    ONE_WAY_TIMEOUT_MS,
    STATE_REPEATED,
    CallerId,
    CallExtra,
    CallFailure,
    ReplyColumns,
)
from crdtmesh.wire.columns import BoundNames, MalformedBatch, NameBinder, bound, column, cuts, cuts_by_size
from crdtmesh.wire.framed import MESSAGE_SIZE_BYTES_MAX
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.slow_lines import PartJoiner, in_parts

# A number that no call has. A failure with this id tells the client to move to another node.
LAST_ID: Final = 2**64 - 1

# The memory of a reply in addition to its payload: a tuple and a few references.
REPLY_OVERHEAD_BYTES: Final = 100


class CallStream:
    """The node's side of one client's call stream. `forwarder` names the client if it is a node of another mesh."""

    def __init__(
        self,
        engine: Engine,
        context: Context,
        access: Access,
        *,
        forwarder: str = "",
        accepts_parts: bool = False,
        types: ContractTypes | None = None,
    ) -> None:
        self._forwarder = forwarder
        self._engine = engine
        self._access = access
        self._context = context
        self._names = BoundNames(ActorAddress)
        self._binder = NameBinder()
        self._parts = PartJoiner[actors_pb2.CallBatch](MESSAGE_SIZE_BYTES_MAX)
        messages = self._batches_in_parts if accepts_parts else self._batches
        self._pump: Pump[ReplyColumns] = Pump(context.write, messages, passed=passed(context))
        self._json = None if types is None else JsonReplies(types)
        self._replied = asyncio.Event()
        self._spans = tracing.Spans() if tracing.is_on() else None
        # By call id, until the reply: the template of each traced call that has named an instance without it.
        self._templates: dict[int, str] = {}

    async def run(self, requests: AsyncIterator[actors_pb2.CallBatch]) -> None:
        """Serves the stream until the client has closed its side and has all replies, or until it disconnects.

        The calls of a client that disconnects are cancelled.
        """
        caller = self._engine.open_caller(self)
        if (principal := current()) is not LOCAL:
            self._engine.caller_names.note(caller, str(principal))
        try:
            async with companion(self._pump.run()) as writer:
                with self._access.outage.dismissing(self._dismiss_for_outage):
                    await each(requests, partial(self._take, caller))
                while self._engine.runtime.reports.awaits_replies(caller):
                    self._replied.clear()
                    await self._replied.wait()
                self._pump.end()
                await writer
        except MalformedBatch as error:
            self._engine.client_rejected("malformed_batch", str(error))
            await self._context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        finally:
            self._engine.close_caller(caller)
            if self._spans is not None:
                self._spans.close()

    def _take(self, caller: CallerId, batch: actors_pb2.CallBatch) -> Awaitable[None] | None:
        if batch.part:
            whole = self._parts.add(batch)
            if whole is None:
                return None
            batch = whole
        excesses = {extra.id: excess for extra in batch.extras if (excess := excess_of(len(extra.metadata)))}
        calls = self._calls(batch, excesses)
        if self._json is not None:
            self._json.add(compress(batch.id, batch.wants_json))
            self._json.discard(batch.cancelled)
        if excesses:
            calls = self._within_limits(calls, excesses)
        if self._forwarder and (remote := self._engine.runtime.remote_systems.names):
            calls = _with_path(calls, self._forwarder, remote)
        if batch.extras:
            calls = self._traced(calls)
        is_checked = self._access.limits_calls or bool(self._forwarder and batch.extras)
        self._engine.woken().invoke(caller, self._permitted(calls) if is_checked else calls)
        if batch.cancelled:
            self._engine.woken().cancel(caller, batch.cancelled)
            self._take_templates(batch.cancelled)
        return None if self._pump.has_room else self._pump.room()

    def _within_limits(self, calls: Iterable[tuple[Any, ...]], excesses: dict[int, str]) -> Iterator[tuple[Any, ...]]:
        """Fails the calls that `excesses` has a reason for, and yields the others."""
        refused = ReplyColumns()
        for call in calls:
            if (excess := excesses.get(call[0])) is None:
                yield call
            else:
                refused.failures.append(CallFailure(call[0], ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, excess))
        if refused.failures:
            self.deliver_replies(refused)

    def _traced(self, calls: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Any, ...]]:
        """Yields the calls. For each call of a trace, records its template and starts a span."""
        for call in calls:
            number, actor, action, _, _, _, extra = call
            if extra is None or tracing.TRACEPARENT not in extra.metadata:
                yield call
                continue
            template = self._engine.runtime.instances.template_of(actor)
            if template and not actor.parent:
                self._templates[number] = template
            if self._spans is not None:
                metadata = self._spans.begin(number, actor._replace(parent=template), action, extra.metadata)
                extra = extra._replace(metadata=metadata)
            yield (*call[:6], extra)

    def _take_templates(self, ids: Iterable[int]) -> dict[int, str]:
        templates = self._templates
        # One `pop` for each id, because large replies are built in a thread.
        return {number: name for number in ids if (name := templates.pop(number, ""))} if templates else {}

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Queues replies for writing."""
        if self._spans is not None:
            self._spans.end(columns.ids)
            self._spans.fail((failure.id, failure.code.name.lower()) for failure in columns.failures)
        count = len(columns.ids) + len(columns.failures)
        takes_long = self._json is not None and self._json.takes_long(columns)
        self._pump.put(columns, sum(map(len, columns.payloads)) + count * REPLY_OVERHEAD_BYTES, takes_long=takes_long)
        self._replied.set()

    def dismiss(self) -> None:
        """Tells the client that the node accepts no more calls, so that the client ends the stream itself."""
        self._ask_to_move(ErrorCode.DRAINING, "the node is shutting down")

    def _dismiss_for_outage(self) -> None:
        self._ask_to_move(ErrorCode.STORAGE_FAILED, self._access.outage.refusal)

    def _ask_to_move(self, code: ErrorCode, message: str) -> None:
        refused = ReplyColumns()
        refused.failures.append(CallFailure(LAST_ID, code, Outcome.NOT_APPLIED, message))
        self.deliver_replies(refused)

    def _permitted(self, calls: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Any, ...]]:
        """Yields the calls that pass the access check, and fails the others."""
        refused = ReplyColumns()
        runtime = self._engine.runtime
        template_of = runtime.instances.template_of
        for call in calls:
            target, extra = call[1], call[6]
            if extra is not None:
                target = runtime.instances.at_node(target, extra.metadata.get(NODE_METADATA, ""))
                extra = extra._replace(caller=self._access.spoken_for(extra.caller))
                if extra.scheduled_ms:
                    extra = extra._replace(forbids=self._access.forbidder(template_of))
            refusal = self._access.check_call(target, call[2], None if extra is None else extra.caller, template_of)
            refusal = refusal or caller_refusal(runtime, self._access, target, call[2], extra)
            if refusal is None:
                yield (*call[:6], with_site(extra))
            else:
                refused.failures.append(CallFailure(call[0], refusal.code, Outcome.NOT_APPLIED, refusal.reason))
        if refused.failures:
            self._take_templates(failure.id for failure in refused.failures)  # the caller may not know of them
            self.deliver_replies(refused)

    def _calls(self, batch: actors_pb2.CallBatch, refused: Collection[int] = ()) -> Iterator[tuple[Any, ...]]:
        if batch.bindings:
            self._names.bind(batch.bindings)
        ids = list(batch.id)
        count = len(ids)
        timeouts_ms: Sequence[int] = batch.timeout_ms
        if ONE_WAY_TIMEOUT_MS in timeouts_ms:  # to a client this means no timeout, but to the runtime a one-way call
            timeouts_ms = [min(timeout_ms, ONE_WAY_TIMEOUT_MS - 1) for timeout_ms in timeouts_ms]
        return zip(
            ids,
            column(bound(self._names.actors, batch.actor, "actor"), count, ActorAddress("", ""), "actor"),
            column(bound(self._names.actions, batch.action, "action"), count, "", "action"),
            column(bound(self._names.type_urls, batch.type_url, "type_url"), count, "", "type_url"),
            column(batch.payload, count, b"", "payload"),
            column(timeouts_ms, count, 0, "timeout_ms"),
            _extras(batch, ids, refused) if batch.extras else repeat(None, count),
            strict=False,
        )

    def _batches_in_parts(self, items: list[ReplyColumns]) -> Iterator[actors_pb2.ReplyBatch]:
        for batch in self._batches(items):
            yield from in_parts(batch)

    def _batches(self, items: list[ReplyColumns]) -> Iterator[actors_pb2.ReplyBatch]:
        columns = items[0]
        for more in items[1:]:
            columns.ids += more.ids
            columns.type_urls += more.type_urls
            columns.payloads += more.payloads
            columns.failures += more.failures
            columns.repeats += more.repeats
        if self._json is not None:
            self._json.convert(columns)
        repeats = set(columns.repeats)
        if self._templates:
            ended = [*columns.ids, *(failure.id for failure in columns.failures)]
            if templates := self._take_templates(ended):
                yield actors_pb2.ReplyBatch(templates=templates)
        failures = [failure_to_proto(failure) for failure in columns.failures]
        if len(failures) > 1:
            # The last group of failures is sent with the first results.
            *before, last = cuts_by_size([failure.ByteSize() for failure in failures])
            for cut in before:
                yield actors_pb2.ReplyBatch(failures=failures[cut])
            failures = failures[last]
        for cut in cuts(columns.payloads):
            ids, urls = columns.ids[cut], columns.type_urls[cut]
            missing = None
            if STATE_REPEATED in urls:
                missing = [call for call, url in zip(ids, urls, strict=True) if url == STATE_REPEATED]
                urls = [NO_PAYLOAD if url == STATE_REPEATED else url for url in urls]
            type_urls = self._binder.type_urls.of_all(urls)
            yield actors_pb2.ReplyBatch(
                bindings=self._binder.take_new() or None,
                id=ids,
                type_url=type_urls,
                payload=columns.payloads[cut],
                failures=failures or None,
                repeats=[call for call in ids if call in repeats] if repeats else None,
                missing_results=missing,
            )
            failures = []


def _with_path(calls: Iterable[tuple[Any, ...]], forwarder: str, remote: Collection[str]) -> Iterator[tuple[Any, ...]]:
    """Yields the calls, and adds the forwarder to the path of those that will be forwarded again.

    The sender does not do this, because a call without metadata is much cheaper, and most calls end here.
    """
    for call in calls:
        _, actor, *_, extra = call
        if actor.system in remote:
            extra = extra or CallExtra({}, None)
            path = f"{extra.metadata.get(VIA_METADATA, '')} {forwarder}".lstrip()
            yield (*call[:6], extra._replace(metadata={**extra.metadata, VIA_METADATA: path}))
        else:
            yield call


def _extras(batch: actors_pb2.CallBatch, ids: list[int], refused: Collection[int]) -> list[CallExtra | None]:
    by_id = {extra.id: extra for extra in batch.extras if extra.id not in refused}
    return [_extra(by_id[call]) if call in by_id else None for call in ids]


def _extra(extra: actors_pb2.CallExtra) -> CallExtra:
    caller = extra.caller
    address = ActorAddress(caller.system, caller.name, caller.parent) if caller.name else None
    return CallExtra(dict(extra.metadata.items()), address)

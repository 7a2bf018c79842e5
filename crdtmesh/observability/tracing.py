"""OpenTelemetry traces of calls, from the client through the nodes to the handler: `pip install crdtmesh[otel]`.

Until OpenTelemetry is set up, tracing costs one dictionary lookup per call. A client program sets it up itself. Nodes
and their actor hosts follow the standard environment variables.

The context travels as W3C `traceparent` and `tracestate` in a call's metadata, which every node forwards, including
older versions. A trace begins at a client, so a call without `traceparent` gets no spans.

A span is named `actor/action`. For an instance that is the template, because backends group and index spans by name.
"""

import contextlib
import importlib
import logging
import os
import sys
import threading
import types
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias, TypeVar

lazy from opentelemetry import trace
lazy from opentelemetry.sdk.resources import OTELResourceDetector, Resource
lazy from opentelemetry.sdk.trace import TracerProvider
lazy from opentelemetry.sdk.trace.export import BatchSpanProcessor
lazy from opentelemetry.trace import Span, StatusCode
lazy from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from crdtmesh.common import call_metadata
from crdtmesh.observability import logs, trace_variables
from crdtmesh.observability.call_fields import call_fields

_LOG: Final = logging.getLogger(__name__)

T = TypeVar("T")

TRACEPARENT: Final = call_metadata.TRACEPARENT

Actor: TypeAlias = tuple[str, str, str]
"""An actor's system, name and template."""

_ATTRIBUTES: Final = ("system", "actor", "instance", "action", "attempt")

_SDK: Final = "opentelemetry.sdk.trace"
_ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
_EXPORTERS: Final = ("OTEL_TRACES_EXPORTER",)
_PROTOCOLS: Final = ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")

# Timeout for exporting the last spans at exit. OpenTelemetry would try for up to 30 s, but a node waits only 5 s for
# its host, and supervisors wait 10 s for a node.
_LAST_SPANS_S: Final = 2.0


def is_on() -> bool:
    """Returns whether this process has set up OpenTelemetry, judged by whether its SDK has been imported."""
    return _SDK in sys.modules


def set_up(instance: str) -> Callable[[], None]:
    """Sets up span export for a node or an actor host if OpenTelemetry's environment variables request it.

    Args:
        instance: the `service.instance.id` of this process.

    Returns:
        A function that exports the last spans, waiting at most two seconds for the collector.
    """
    is_wanted = any(map(os.environ.get, _ENDPOINTS)) and _chosen(_EXPORTERS, {"otlp": True, "none": False})
    if not is_wanted:
        return lambda: None
    protocol = _chosen(_PROTOCOLS, {"http/protobuf": "http", "grpc": "grpc"})
    try:
        with trace_variables.as_the_library_expects():
            shut_down = _export(instance, protocol)
    except ImportError:
        logs.event(_LOG, logging.WARNING, "tracing.not_installed", hint="pip install crdtmesh[otel]")
        return lambda: None
    except Exception as error:  # tracing is optional, and the library has no error class for its settings
        logs.event(_LOG, logging.WARNING, "tracing.not_started", error=f"{type(error).__name__}: {error}")
        return lambda: None

    def stop() -> None:
        ending = threading.Thread(target=shut_down, name="crdtmesh-last-spans", daemon=True)
        ending.start()
        ending.join(_LAST_SPANS_S)
        if ending.is_alive():
            logs.event(_LOG, logging.WARNING, "tracing.not_sent", waited_s=_LAST_SPANS_S)

    return stop


def _export(instance: str, protocol: str) -> Callable[[], None]:
    """Starts the export of spans, and returns the function that ends it."""
    exporters = importlib.import_module(f"opentelemetry.exporter.otlp.proto.{protocol}.trace_exporter")
    # OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES take precedence.
    own = {"service.name": "crdtmesh", "service.instance.id": instance, **OTELResourceDetector().detect().attributes}
    provider = TracerProvider(resource=Resource.create(own), shutdown_on_exit=False)
    provider.add_span_processor(BatchSpanProcessor(exporters.OTLPSpanExporter()))
    trace.set_tracer_provider(provider)
    return provider.shutdown


def _chosen(variables: Iterable[str], values: Mapping[str, T]) -> T:
    """Looks up the first non-empty variable in `values`. The first entry is the default; unknown text is logged."""
    first, *_ = values
    name = next(filter(os.environ.get, variables), "")
    value = os.environ.get(name, first).strip().lower()
    if value not in values:
        expected = " or ".join(values)
        logs.event(_LOG, logging.WARNING, "tracing.not_heeded", variable=name, value=value, expected=expected)
    return values.get(value, values[first])


class _Carried(dict[str, str]):
    """The metadata of a client's call, with the span that it names."""

    span: Span


@contextlib.contextmanager
def calling(
    target: Actor | str, action: str, metadata: Mapping[str, str] | None, *, system: str = ""
) -> Iterator[Mapping[str, str]]:
    """Runs a client's call in a new span, if tracing is on. Yields the metadata to send, which names that span.

    The span is a child of the current span, unless the metadata names another trace. `target` is an actor, or the name
    of a topic of `system`.
    """
    metadata = metadata or {}
    if not is_on():
        yield metadata
        return

    current = f"-{trace.get_current_span().get_span_context().trace_id:032x}-"
    parent = _context(metadata) if TRACEPARENT in metadata and current not in metadata[TRACEPARENT] else None
    if isinstance(target, str):
        name, attributes = f"{target}/{action}", {"crdtmesh.system": system, "crdtmesh.topic": target}
    else:
        name, attributes = _name(target, action), _attributes(target, action, metadata)
    kind = trace.SpanKind.CLIENT
    with _tracer().start_as_current_span(name, context=parent, kind=kind, attributes=attributes) as span:
        carried = _Carried(_carried(metadata, span))
        carried.span = span
        yield carried


def name_template(carried: Mapping[str, str] | None, actor: Actor, action: str, template: str) -> None:
    """Corrects the span of `calling` once the node has reported that a bare name is an instance of `template`."""
    if template and isinstance(carried, _Carried):
        system, name, _ = actor
        carried.span.update_name(_name((system, name, template), action))
        carried.span.set_attributes(_attributes((system, name, template), action, carried))


def traced(handler: Callable[..., Any], actor: Actor, action: str, metadata: Mapping[str, str]) -> Callable[..., Any]:
    """Wraps a handler in a new span, which is the parent of its own calls. Untraced calls are not wrapped."""
    if TRACEPARENT not in metadata:
        return handler

    def run(*arguments: Any) -> Any:
        span = _start(actor, action, metadata, kind=trace.SpanKind.SERVER)
        result = None
        try:
            with trace.use_span(span):
                result = handler(*arguments)
        finally:
            if type(result) is not types.CoroutineType:
                span.end()
        return _awaited(result, span) if type(result) is types.CoroutineType else result

    return run


async def _awaited(handler: Coroutine[Any, Any, Any], span: Span) -> Any:

    with trace.use_span(span, end_on_exit=True):
        return await handler


@contextlib.contextmanager
def passing(actor: Actor, action: str, metadata: dict[str, str]) -> Iterator[dict[str, str]]:
    """Runs the block in the span of a node that forwards one call. Yields the metadata to send."""
    spans = Spans()
    carried = spans.begin(0, actor, action, metadata)
    try:
        yield carried
    finally:
        spans.end((0,))


class Spans:
    """The open spans of one stream's calls, by call number."""

    def __init__(self) -> None:
        self._open: dict[int, Span] = {}

    def begin(self, number: int, actor: Actor, action: str, metadata: dict[str, str]) -> dict[str, str]:
        """Starts the span of a call, and returns the metadata to forward. An untraced call's metadata is unchanged."""
        if TRACEPARENT not in metadata:
            return metadata
        span = _start(actor, action, metadata)
        self._open[number] = span
        return _carried(metadata, span)

    def end(self, numbers: Iterable[int]) -> None:
        """Ends the spans of answered calls."""
        if self._open:
            for number in numbers:
                if span := self._open.pop(number, None):
                    span.end()

    def fail(self, failures: Iterable[tuple[int, str]]) -> None:
        """Ends the spans of failed calls, each given with its error code."""
        for number, code in failures:
            if span := self._open.pop(number, None):
                span.set_status(StatusCode.ERROR, code)
                span.end()

    def close(self) -> None:
        """Ends all open spans as `cancelled`, since the stream has ended."""
        self.fail([(number, "cancelled") for number in self._open])


def _start(actor: Actor, action: str, metadata: Mapping[str, str], **options: Any) -> Span:
    attributes = _attributes(actor, action, metadata)
    span: Span = _tracer().start_span(_name(actor, action), _context(metadata), attributes=attributes, **options)
    return span


def _name(actor: Actor, action: str) -> str:
    _, name, template = actor
    return f"{template or name}/{action}"


def _attributes(actor: Actor, action: str, metadata: Mapping[str, str]) -> dict[str, Any]:
    fields = call_fields(actor, action, metadata)
    return {f"crdtmesh.{name}": fields[name] for name in _ATTRIBUTES if name in fields}


def _tracer() -> Any:

    return trace.get_tracer("crdtmesh")


def _context(metadata: Mapping[str, str]) -> Any:

    return TraceContextTextMapPropagator().extract(metadata)


def _carried(metadata: Mapping[str, str], span: Span) -> dict[str, str]:

    carried = dict(metadata)
    TraceContextTextMapPropagator().inject(carried, trace.set_span_in_context(span))
    return carried

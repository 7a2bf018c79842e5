"""The names and attributes of spans, and `tracestate`, from a client through a node to the handler."""

import sys

import pytest

from crdtmesh.common.call_metadata import TRACESTATE_CHARS_MAX, trace_in_headers
from crdtmesh.observability import tracing
from crdtmesh.sdk import Context, Retry, System, action, listens
from crdtmesh.testing import ActorTestKit

TRACE = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-01", "tracestate": "vendor=1,other=2"}

system = System("shop")
states = []


@system.actor("cart", unnamed=True)
class Cart:
    @action(retry=Retry(attempts=2, backoff="1s"))
    async def put(self, ctx: Context, fails: bool = False) -> None:
        if fails and ctx.attempt == 1:
            raise RuntimeError("the first attempt fails")

    @action
    async def announce(self, ctx: Context, way: str, keep: bool) -> None:
        if way == "client":
            await ctx.client.publish("shop", "news", 1, keep=keep)
        else:
            ctx.broadcast("news", 1, keep=keep)


@system.actor("mail")
class Mail:
    @listens("news")
    def send(self, ctx: Context, number: int) -> None:
        states.append(ctx.metadata.get("tracestate"))


@pytest.fixture
def spans(monkeypatch):
    """Turns tracing on, and returns the exporter of the spans. Afterwards it is off again for the other tests."""
    sdk = pytest.importorskip("opentelemetry.sdk.trace")
    export = pytest.importorskip("opentelemetry.sdk.trace.export")
    exporter = pytest.importorskip("opentelemetry.sdk.trace.export.in_memory_span_exporter").InMemorySpanExporter()
    provider = sdk.TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(export.SimpleSpanProcessor(exporter))
    monkeypatch.setattr(tracing, "_tracer", lambda: provider.get_tracer("crdtmesh"))
    yield exporter
    del sys.modules["opentelemetry.sdk.trace"]


@pytest.mark.slow
@pytest.mark.parametrize("parent", ["cart", ""])
@pytest.mark.parametrize("verb", ["invoke", "send", "submit"])
async def test_spans_are_named_after_the_template_and_have_the_instance_as_an_attribute(spans, verb, parent):
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "ann", "put", parent="cart")
        spans.clear()
        await getattr(kit, verb)("shop", "ann", "put", parent=parent, metadata=TRACE)
        await kit.settle()

    found = spans.get_finished_spans()
    expected = {"system": "shop", "actor": "cart", "instance": "ann", "action": "put", "attempt": 1}
    assert {"CLIENT", "INTERNAL", "SERVER"} == {span.kind.name for span in found}
    for span in found:
        assert "cart/put" == span.name
        assert {f"crdtmesh.{name}": value for name, value in expected.items()} == dict(span.attributes)
        assert TRACE["tracestate"] == span.context.trace_state.to_header()


@pytest.mark.slow
async def test_each_attempt_of_a_job_has_its_number(spans):
    async with ActorTestKit.running(system) as kit:
        await kit.submit("shop", "ann", "put", True, parent="cart", metadata=TRACE)
        await kit.advance("5s")

    handlers = [span for span in spans.get_finished_spans() if span.kind.name == "SERVER"]
    assert [1, 2] == [span.attributes["crdtmesh.attempt"] for span in handlers]


@pytest.mark.parametrize("keep", [False, True])
@pytest.mark.parametrize("way", ["client", "broadcast"])
async def test_tracestate_reaches_a_subscriber(way, keep):
    states.clear()
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "ann", "announce", {"way": way, "keep": keep}, parent="cart", metadata=TRACE)
        await kit.settle()

    assert [TRACE["tracestate"]] == states


@pytest.mark.parametrize(
    ("headers", "state"),
    [
        (["a=1", "b=2"], "a=1,b=2"),
        (["a=1", "b=" + "2" * TRACESTATE_CHARS_MAX], "a=1"),
        (["a=\udcff"], None),
        ([], None),
    ],
    ids=["joined", "too long", "not ascii", "absent"],
)
def test_tracestate_headers_are_one_bounded_list(headers, state):
    given = [("TraceState", each) for each in headers]
    assert state == trace_in_headers([("Traceparent", "parent"), *given]).get("tracestate")
    assert {} == trace_in_headers(given)

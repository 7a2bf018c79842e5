"""No value of an OpenTelemetry variable stops a process, and the valid ones leave tracing on."""

import os
import sys

import pytest

from crdtmesh.observability import tracing

VALID = [
    {"OTEL_EXPORTER_OTLP_COMPRESSION": "none"},
    {"OTEL_EXPORTER_OTLP_COMPRESSION": "gzip", "OTEL_EXPORTER_OTLP_TRACES_COMPRESSION": "NONE"},
    {"OTEL_EXPORTER_OTLP_COMPRESSION": "", "OTEL_EXPORTER_OTLP_TIMEOUT": "", "OTEL_BSP_MAX_QUEUE_SIZE": ""},
    {"OTEL_BSP_MAX_QUEUE_SIZE": "100"},
    {"OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "5000"},
    {"OTEL_BSP_EXPORT_TIMEOUT": "0", "OTEL_EXPORTER_OTLP_TIMEOUT": "0", "OTEL_BSP_SCHEDULE_DELAY": "1000"},
    {"OTEL_TRACES_SAMPLER": "xray", "OTEL_PROPAGATORS": "b3"},
    {"OTEL_SDK_DISABLED": "true"},
]


@pytest.fixture
def providers_with(monkeypatch, unused_tcp_port):
    """Sets tracing up and ends it, without a span. Returns the providers that were installed."""

    trace = pytest.importorskip("opentelemetry.trace")

    def run(variables):
        providers = []
        monkeypatch.setattr(trace, "set_tracer_provider", providers.append)
        for name, value in {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{unused_tcp_port}", **variables}.items():
            monkeypatch.setenv(name, value)
        tracing.set_up("node")()
        assert variables == {name: os.environ[name] for name in variables}
        return providers

    yield run
    sys.modules.pop("opentelemetry.sdk.trace", None)  # tracing is off again for the other tests


@pytest.mark.parametrize("protocol", ["grpc", "http/protobuf"])
@pytest.mark.parametrize("variables", VALID, ids=str)
def test_valid_variable_leaves_tracing_on(providers_with, variables, protocol):
    assert 1 == len(providers_with({"OTEL_EXPORTER_OTLP_PROTOCOL": protocol, **variables}))


@pytest.mark.parametrize(
    "variables", [{"OTEL_BSP_MAX_QUEUE_SIZE": "-1"}, {"OTEL_SPAN_EVENT_COUNT_LIMIT": "many"}], ids=str
)
def test_unusable_variable_is_logged_and_stops_nothing(providers_with, variables, caplog):
    assert [] == providers_with(variables)
    assert "tracing.not_started" in caplog.text

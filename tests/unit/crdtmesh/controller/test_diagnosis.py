"""What the controller concludes from Kubernetes' own objects."""

import datetime as dt
import ssl

import pytest

from crdtmesh.controller import claims, diagnosis
from crdtmesh.controller.api import Access
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.observation import pod_state

NOW = dt.datetime(2030, 1, 1, tzinfo=dt.UTC)
WARNING = {"involvedObject": {"uid": "1"}, "reason": "FailedMount", "message": "timed out", "lastTimestamp": "1"}


def unready_pod(*, age_s=600, **application):
    created = NOW - dt.timedelta(seconds=age_s)
    return {
        "metadata": {"name": "shop-0", "uid": "1", "creationTimestamp": created.isoformat()},
        "status": {
            "conditions": [{"type": "Ready", "status": "False"}],
            "initContainerStatuses": [{"name": "sidecar", "ready": True}],
            "containerStatuses": [{"name": "actorhost", **application}],
        },
    }


def problem_of(pod):
    return diagnosis.pod_problem(pod, pod_state(pod, None, None, now=NOW), [WARNING])


def test_node_on_a_failed_machine_is_down_although_its_container_is_reported_as_ready():
    assert not pod_state(unready_pod(ready=True), None, None, now=NOW).is_node_ready
    assert pod_state(unready_pod(ready=False), None, None, now=NOW).is_node_ready


def test_warning_event_is_reported_only_for_a_slow_start():
    assert "" == problem_of(unready_pod(age_s=5))
    assert "pod shop-0 is not ready: FailedMount: timed out" == problem_of(unready_pod())


def test_crash_loop_is_reported_with_its_cause():
    killed = {"terminated": {"reason": "OOMKilled", "exitCode": 137}}
    pod = unready_pod(state={"waiting": {"reason": "CrashLoopBackOff"}}, lastState=killed)

    assert problem_of(pod).endswith("CrashLoopBackOff after OOMKilled with exit code 137")


def test_sizes_are_compared_by_value():
    assert claims.size_bytes("1.5Gi") == claims.size_bytes("1536Mi")
    assert claims.size_bytes("1e9") == claims.size_bytes("1G")
    with pytest.raises(Rejected, match="such as 10Gi, got '10GB'"):
        claims.size_bytes("10GB")


def test_api_server_is_verified_without_the_strict_rules_for_its_ca(monkeypatch):
    strict = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    strict.verify_flags |= ssl.VERIFY_X509_STRICT  # as in Python's default context
    monkeypatch.setattr(ssl, "create_default_context", lambda cafile: strict)

    context = Access("https://127.0.0.1").tls()

    assert not context.verify_flags & ssl.VERIFY_X509_STRICT
    assert context.check_hostname
    assert ssl.CERT_REQUIRED == context.verify_mode

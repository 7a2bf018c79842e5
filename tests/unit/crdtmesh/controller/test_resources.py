"""Resources as Spawn's users write them are accepted, and mistakes are rejected with the name of the field."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Iterator

import pytest

from crdtmesh.controller.activators import Schedule, read_activator
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.render import render
from crdtmesh.controller.resources import read_host, read_system
from tests.unit.crdtmesh.controller.samples import activator, full_host, host, resource


def mounting(source: dict) -> dict:
    return host(volumes=[{"name": "v", **source}])


@pytest.mark.parametrize(
    ("given", "reason", "text"),
    [
        (resource("ActorHost", "shop", {}), "Invalid", "spec.host.image: this field is required"),
        (host(replica=3), "Unsupported", "spec.replica: unknown field; did you mean 'replicas'?"),
        (host(replicas=258), "Invalid", "spec.replicas: expected an integer from 0 to 257"),
        (host(replicas=True), "Invalid", "spec.replicas"),
        (host(autoscaler={"min": 3, "max": 2}), "Invalid", "spec.autoscaler.max: expected an integer from 3"),
        (host(name="shop.v2"), "Invalid", "metadata.name"),
        (host(name="s" * 53), "Invalid", "up to 52"),
        (host(name="system-spawn-system"), "Invalid", "the system's own Service"),
        (host(annotations={"actor-system": "a; reboot"}), "Invalid", "annotation spawn-eigr.io/actor-system"),
        (host(annotations={"actor-system": "kube-system"}), "Invalid", "reserves"),
        (host(annotations={"app-port": "http"}), "Invalid", "spawn-eigr.io/app-port: expected an integer"),
        (host(annotations={"sidecar-logger-level": "loud"}), "Invalid", "sidecar-logger-level"),
        (host(annotations={"grpc-include-protos-path": "/identity/$(A)"}), "Invalid", "grpc-include-protos-path"),
        (host(annotations={"grpc-include-protos-path": "/a/../identity/b"}), "Invalid", "grpc-include-protos-path"),
        (host({"ports": [{"containerPort": 9001}]}), "Invalid", "the node in the same pod uses port 9001"),
        (host({"configuration": {"accessControlList": {}}}), "Unsupported", "spec.host.configuration"),
        (host({"embedded": True, "command": ["app"]}), "Unsupported", "spec.host.command"),
        (host({"volumeMounts": [{"name": "crdtmesh-identity", "mountPath": "/a"}]}), "Invalid", "has no volume"),
        (host({"envFrom": [{"secretRef": {"name": "spawn-system-store"}}]}), "Invalid", "holds the system's keys"),
        (mounting({"secret": {"secretName": "spawn-system-authority"}}), "Invalid", "holds the system's keys"),
        (mounting({"projected": {"sources": [{"secret": {"name": "b-node-identity"}}]}}), "Invalid", "system's keys"),
        (mounting({"configMap": {"name": "../secrets"}}), "Invalid", "spec.volumes[0].configMap.name"),
    ],
)
def test_unusable_host_is_rejected_with_the_name_of_the_field(given: dict, reason: str, text: str) -> None:
    with pytest.raises(Rejected) as raised:
        read_host(given)

    assert (reason, True) == (raised.value.reason, text in str(raised.value)), raised.value


def test_spawns_own_settings_are_ignored_and_reported() -> None:
    annotations = {"sidecar-image-tag": "ghcr.io/eigr/spawn-proxy:1.4.3", "sidecar-pubsub-adapter": "nats"}
    found = read_host(host({"taskActors": []}, annotations))

    assert "" == found.node_image
    assert ["sidecar-image-tag", "sidecar-pubsub-adapter", "spec.host.taskActors"] == [
        each.partition(" (")[0].rpartition("/")[2] for each in found.ignored
    ]
    assert "example.com/node" == read_host(host(annotations={"sidecar-image-tag": "example.com/node"})).node_image


def test_both_spellings_of_spawns_schema_and_of_its_code_are_read() -> None:
    affinity = {"nodeAffinity": {}}
    schema = read_host(host({"pullSecretsRef": "registry"}, affinity=affinity))
    code = read_host(host({"pullSecretRef": "registry"}, topology={"affinity": affinity}))

    assert {"affinity": affinity, "imagePullSecrets": [{"name": "registry"}]} == schema.pod == code.pod


@pytest.mark.parametrize(("replicas", "expected"), [(None, 3), (4, 4), (9, 5), (0, 0)])
def test_replicas_stay_within_the_autoscalers_bounds_unless_they_are_zero(replicas: int | None, expected: int) -> None:
    assert expected == read_host(host(replicas=replicas, autoscaler={"min": 3, "max": 5})).replicas


def test_system_with_mysql_and_a_quoted_pool_size_is_accepted() -> None:
    store = {"type": "MySql", "credentialsSecretRef": "db", "pool": {"size": "10"}}
    found = read_system(resource("ActorSystem", "shops", {"statestore": store}))

    assert ("mariadb", "db") == (found.store, found.credentials)


@pytest.mark.parametrize(
    ("store", "text"), [({"type": "Oracle"}, "statestore.type"), ({"type": "Postgres"}, "credentialsSecretRef")]
)
def test_unusable_store_is_rejected(store: dict, text: str) -> None:
    with pytest.raises(Rejected, match=text):
        read_system(resource("ActorSystem", "shops", {"statestore": store}))


def test_activator_gives_a_schedule_for_each_binding() -> None:
    (found,) = read_activator(activator("@daily", system="shops")).schedules

    assert Schedule("shops", "shops", "report", "", "send", found.cron, "UTC") == found


@pytest.mark.parametrize(
    ("given", "text"),
    [
        (activator("61 * * * *"), r"sources\[0\]"),
        (activator(binding=[{"name": "weekly"}]), "no source 'weekly'"),
        (activator(binding=[]), "at least one source"),
        (resource("Activator", "a", {"activator": {"type": "AMQP"}, "bindings": []}), "only Cron is supported"),
        (resource("Activator", "a", {"activator": {"type": "gRPC"}}), "--protos"),
    ],
)
def test_unusable_activator_is_rejected(given: dict, text: str) -> None:
    with pytest.raises(Rejected, match=text):
        read_activator(given)


def places(value: object) -> Iterator[tuple[dict | list, object]]:
    if isinstance(value, dict | list):
        for key in list(value) if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from places(value[key])


@pytest.mark.parametrize(
    "sample", [full_host(), activator(), resource("ActorSystem", "a", {"statestore": {"type": "Native", "ssl": True}})]
)
def test_any_value_in_any_field_is_translated_or_rejected_and_nothing_else(sample: dict) -> None:
    accepted = tried = 0
    for parent, key in places(sample := copy.deepcopy(sample)):
        original = parent[key]
        for parent[key] in (None, "", "\0/", "9" * 5_000, -1, 1.5, True, [], [None], [[]], {}, {"a": {}}, {1: 2}):
            tried += 1
            with contextlib.suppress(Rejected):
                render([sample], node_image="crdtmesh")
                accepted += 1
        parent[key] = original

    assert 0 < accepted < tried


@pytest.mark.parametrize(("namespace", "count"), [("default", 2), ("spawn-system", 0)])
def test_render_reports_a_namespace_that_it_does_not_use(namespace, count):
    documents = [resource("ActorSystem", "spawn-system", {}), host()]
    for document in documents:
        document["metadata"]["namespace"] = namespace
    assert count == sum("metadata.namespace" in note for note in render(documents, node_image="node").notes)


def test_affinity_is_read_where_spawn_1_has_it():
    affinity = {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}}
    given = resource("ActorHost", "shop", {"host": {"image": "shop:1", "affinity": affinity}})
    assert affinity == read_host(given).pod["affinity"]


DATABASE = {"type": "Postgres", "credentialsSecretRef": "database"}
BUNDLE = {"name": "rds", "key": "global-bundle.pem"}


@pytest.mark.parametrize(
    ("store", "text"),
    [
        ({"ssl_ca": {"configMapKeyRef": BUNDLE}}, "a CA needs ssl: true"),
        ({"ssl": True, "ssl_ca": {}}, "expected either configMapKeyRef or secretKeyRef"),
        ({"ssl": True, "ssl_ca": {"secretKeyRef": {"name": "rds"}}}, "secretKeyRef.key: this field is required"),
        ({"ssl": True, "ssl_ca": "/ca.pem"}, "ssl_ca: expected a mapping"),
    ],
)
def test_unusable_ca_of_a_database_is_rejected(store: dict, text: str) -> None:
    with pytest.raises(Rejected, match=text):
        read_system(resource("ActorSystem", "shops", {"statestore": DATABASE | store}))


def test_verification_without_tls_is_rejected() -> None:
    with pytest.raises(Rejected, match=r"ssl_verify: .* needs ssl: true"):
        read_system(resource("ActorSystem", "shops", {"statestore": DATABASE | {"ssl_verify": True}}))

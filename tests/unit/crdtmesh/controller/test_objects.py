"""The objects of a host are valid, keep the keys from the application, and give the node settings that it knows."""

from __future__ import annotations

import datetime as dt
from pathlib import Path

import kubernetes_validate
import pytest
import yaml

from crdtmesh.config.sources import load
from crdtmesh.controller import conditions, managed, names, objects, sidecar
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.render import render
from crdtmesh.controller.resources import read_host
from crdtmesh.controller.scaling import VoterPlan
from crdtmesh.errors import ConfigError
from tests.unit.crdtmesh.controller import samples
from tests.unit.crdtmesh.controller.samples import full_host, host

MANIFEST = Path(__file__).parents[4] / "deploy" / "kubernetes" / "controller.yaml"


def objects_of(resource: dict) -> dict[str, dict]:
    return {each["kind"]: each for each in objects.host_objects(read_host(resource), 3, node_image="node", store="")}


def pod_of(resource: dict) -> dict:
    return objects_of(resource)["StatefulSet"]["spec"]["template"]["spec"]


def database_system(reference: str) -> dict:
    authority = {reference: {"name": "rds", "key": "global-bundle.pem"}}
    store = {"type": "Postgres", "credentialsSecretRef": "database", "ssl": True, "ssl_ca": authority}
    return samples.resource("ActorSystem", "spawn-system", {"statestore": store})


@pytest.mark.parametrize(("reference", "source"), [("secretKeyRef", "secret"), ("configMapKeyRef", "configMap")])
def test_ca_of_the_database_is_mounted_where_the_node_looks_for_it(reference: str, source: str) -> None:
    rendered = render([database_system(reference), host()], node_image="crdtmesh").objects
    pod = next(each for each in rendered if each["kind"] == "StatefulSet")["spec"]["template"]["spec"]
    (node,) = pod["initContainers"]
    path = Path(next(each["value"] for each in node["env"] if each["name"] == "PROXY_DATABASE_SSL_CA"))
    mount = next(each for each in node["volumeMounts"] if each["mountPath"] == str(path.parent))
    volume = next(each for each in pod["volumes"] if each["name"] == mount["name"])

    assert [{"key": "global-bundle.pem", "path": path.name}] == volume[source]["items"]


@pytest.mark.slow
def test_objects_and_the_controllers_manifest_follow_the_schemas_of_kubernetes(tmp_path: Path) -> None:
    rendered = render([full_host(), host({"embedded": True})], node_image="crdtmesh", secrets=tmp_path).objects
    rendered += render([database_system("secretKeyRef"), host()], node_image="crdtmesh").objects
    installed = [
        each for each in yaml.safe_load_all(MANIFEST.read_text()) if each["kind"] != "CustomResourceDefinition"
    ]
    for each in (*rendered, *installed):
        kubernetes_validate.validate(each, "1.35", strict=True)


def test_node_is_a_native_sidecar_without_a_hook_and_alone_has_the_keys() -> None:
    pod = pod_of(full_host())
    (node,), (application,) = pod["initContainers"], pod["containers"]

    assert ("node", "Always", None) == (node["image"], node["restartPolicy"], node.get("lifecycle"))
    assert {"/data", "/identity", "/shared", "/var/run"} == {each["mountPath"] for each in node["volumeMounts"]}
    assert {"/settings", "/shared", "/var/run"} == {each["mountPath"] for each in application["volumeMounts"]}
    assert "envFrom" not in application
    assert "authority" not in str(pod)


def test_values_of_a_resource_are_passed_as_data_and_no_container_starts_a_shell() -> None:
    pod = pod_of(full_host())

    assert ["tini", "--", "crdtmesh", "controller", "node"] == pod["initContainers"][0]["command"]
    assert {"name": "A", "value": "$(reboot); `id`"} in pod["containers"][0]["env"]


@pytest.mark.parametrize(
    ("name", "sole", "expected"),
    [("shop-0", "", (True, 3)), ("shop-0", "shop-0", (True, 1)), ("shop-1", "shop-0", (False, 3))],
)
def test_node_understands_its_variables_and_the_voter_plan(name: str, sole: str, expected: tuple) -> None:
    given = {each["name"]: each.get("value", "10.0.0.1") for each in pod_of(full_host())["initContainers"][0]["env"]}
    given |= {"CRDTMESH_NAME": name, names.VOTERS_VARIABLE: "shop-0 shop-10", names.SOLE_VOTER_VARIABLE: sole}
    config = load(environment={**given, **sidecar.settings(given)})

    assert expected == (config.votes, config.expected_nodes)
    assert ("shops", 9002, 8091, 60) == (
        config.cluster,
        config.http_port,
        config.user_function_port,
        config.drain_timeout_s,
    )
    assert (False, True, ("system-shops:7946",)) == (config.insecure, config.api_loopback, config.join)


def test_node_command_outside_a_pod_says_what_to_use_instead() -> None:
    with pytest.raises(ConfigError, match="crdtmesh up"):
        sidecar.settings({})


def test_embedded_host_has_one_container_that_runs_the_node() -> None:
    pod = pod_of(host({"embedded": True, "env": [{"name": "CRDTMESH_ACTORS", "value": "shop:system"}]}))
    (container,) = pod["containers"]

    assert "initContainers" not in pod
    assert ("example.com/shop:1", "node") == (container["image"], container["command"][-1])


@pytest.mark.parametrize("variable", ["CRDTMESH_INSECURE", "CRDTMESH_VOTES"])
def test_variables_that_the_controller_sets_cannot_be_overridden(variable: str) -> None:
    with pytest.raises(Rejected, match=variable):
        pod_of(host(node={"env": [{"name": variable, "value": "true"}]}))


def test_autoscaler_targets_the_host_and_exists_only_if_it_is_asked_for() -> None:
    spec = objects_of(full_host())["HorizontalPodAutoscaler"]["spec"]

    assert ("ActorHostScale", 3, 12) == (spec["scaleTargetRef"]["kind"], spec["minReplicas"], spec["maxReplicas"])
    assert "HorizontalPodAutoscaler" not in objects_of(host())


def test_only_a_change_by_the_autoscaler_is_copied_to_the_host() -> None:
    scale = objects.host_scale(read_host(full_host()), 2, 3)

    assert (None, None) == (objects.autoscaled_replicas(None), objects.autoscaled_replicas(scale))
    assert 5 == objects.autoscaled_replicas({**scale, "spec": {"replicas": 5}})


def test_size_and_ignored_fields_do_not_change_the_pod_template() -> None:
    assert pod_of(host()) == pod_of(host({"taskActors": []}, {"sidecar-mode": "sidecar"}, replicas=5, autoscaler={}))


def test_voter_plan_is_read_as_it_was_stored() -> None:
    plan = VoterPlan(("a-0", "b-0"), "a-0", "a-1")

    assert (plan, VoterPlan()) == (objects.plan_in(objects.voters_config("shops", plan)), objects.plan_in(None))


def test_object_is_current_with_added_defaults_but_not_after_an_edit() -> None:
    wanted = objects_of(host())["StatefulSet"]
    metadata = {"annotations": {names.HASH_ANNOTATION: objects.content_hash(wanted)}}

    assert managed.is_current(wanted, {"metadata": metadata, "spec": {**wanted["spec"], "revisionHistoryLimit": 10}})
    assert not managed.is_current(wanted, {"metadata": metadata, "spec": {**wanted["spec"], "replicas": 1}})
    assert not managed.is_current(wanted, {"metadata": {}, "spec": wanted["spec"]})


def test_condition_keeps_its_transition_time_until_its_value_changes() -> None:
    resource: dict = {"metadata": {"generation": 1}}
    times = []
    for hour, waiting in enumerate(("0 of 3 pods", "2 of 3 pods", "")):
        now = dt.datetime(2030, 1, 1, hour, tzinfo=dt.UTC)
        resource["status"] = conditions.next_status(resource, [conditions.ready(waiting)], {}, now=now)
        times.append(resource["status"]["conditions"][0]["lastTransitionTime"][11:13])

    assert ["00", "00", "02"] == times


def test_controller_has_no_wildcard_rights_and_cannot_delete_data_or_list_secrets() -> None:
    (role,) = [each for each in yaml.safe_load_all(MANIFEST.read_text()) if each["kind"] == "ClusterRole"]
    rights = {(resource, verb) for rule in role["rules"] for resource in rule["resources"] for verb in rule["verbs"]}

    assert "*" not in str(role["rules"])
    assert not rights & {
        ("secrets", "list"),
        ("secrets", "watch"),
        ("namespaces", "delete"),
        ("persistentvolumeclaims", "delete"),
    }


def test_shared_volumes_do_not_hide_the_folder_of_the_application() -> None:
    (application,) = pod_of(host(annotations={"grpc-include-protos-path": "/app/protos"}))["containers"]
    assert ["/app/protos"] == [mount["mountPath"] for mount in application["volumeMounts"]]

    with pytest.raises(Rejected, match="a volume at /app would hide"):
        pod_of(host(annotations={"sidecar-uds-enabled": "true", "sidecar-uds-socket-path": "/app/node.sock"}))


def test_host_sets_the_metadata_account_and_user_of_its_pods_but_not_their_selectors() -> None:
    given = {"labels": {"a": "b"}, "annotations": {"c": "d"}, "serviceAccountName": "own"}
    template = objects_of(host(pod={**given, "securityContext": {"fsGroup": 7}}))["StatefulSet"]["spec"]["template"]

    assert "b" == template["metadata"]["labels"]["a"]
    assert "d" == template["metadata"]["annotations"]["c"]
    assert "own" == template["spec"]["serviceAccountName"]
    assert 7 == template["spec"]["securityContext"]["fsGroup"]
    assert template["spec"]["securityContext"]["runAsNonRoot"]
    with pytest.raises(Rejected, match="set by the controller"):
        pod_of(host(pod={"labels": {names.HOST_LABEL: "other"}}))

"""`crdtmesh controller render`, with files as people save them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from crdtmesh.cli.main import cli
from tests.unit.crdtmesh.controller.samples import host, resource

SHOP = """\
apiVersion: spawn-eigr.io/v1
kind: ActorHost
metadata: {name: shop}
spec:
  host: {image: example.com/shop:1.4}
  replicas: 3
"""


def render(given: str | bytes, *arguments: str) -> Result:
    return CliRunner().invoke(cli, ["controller", "render", "-", *arguments], input=given)


def by_kind(ran: Result) -> dict[str, dict]:
    assert 0 == ran.exit_code, ran.output
    return {each["kind"]: each for each in yaml.safe_load_all(ran.stdout)}


def test_host_alone_gives_a_whole_system_that_kubernetes_updates_by_itself() -> None:
    found = by_kind(render(SHOP, "--node-image", "example.com/node"))
    spec = found["StatefulSet"]["spec"]

    assert {"Namespace", "ServiceAccount", "Service", "PodDisruptionBudget", "ConfigMap", "StatefulSet"} == found.keys()
    assert "shop-0 shop-1 shop-2" == found["ConfigMap"]["data"]["voters"]
    assert (3, "RollingUpdate") == (spec["replicas"], spec["updateStrategy"]["type"])
    assert "example.com/node" == spec["template"]["spec"]["initContainers"][0]["image"]


@pytest.mark.parametrize(
    "given",
    [
        b"\xef\xbb\xbf" + SHOP.replace("\n", "\r\n").encode(),
        SHOP.encode("utf-16"),
        f"---\n# a comment\n---\n{SHOP}---\napiVersion: v1\nkind: ConfigMap\n",
        json.dumps({"kind": "List", "items": [yaml.safe_load(SHOP)]}),
        json.dumps(yaml.safe_load(SHOP), indent="\t"),
    ],
)
def test_other_ways_to_save_the_file_give_the_same_objects(given: str | bytes) -> None:
    assert render(SHOP).stdout == render(given).stdout


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ("", "no resources"),
        ("kind: [", "expected YAML or JSON"),
        ("just text", "document 1: expected a mapping"),
        (SHOP.replace("replicas", "replica"), "ActorHost shop: spec.replica: unknown field"),
        ("a: &a [*a]", "with aliases expanded"),
        ("a: !!set {b}", "values that JSON has"),
    ],
)
def test_unusable_file_prints_no_objects_and_names_the_cause(given: str, text: str) -> None:
    ran = render(given)

    assert (1, "", True) == (ran.exit_code, ran.stdout, text in ran.stderr), ran.stderr


def test_autoscaler_without_a_controller_never_removes_a_voter() -> None:
    spec = by_kind(render(json.dumps(host(replicas=3, autoscaler={"max": 5}))))["HorizontalPodAutoscaler"]["spec"]

    assert ("StatefulSet", 3) == (spec["scaleTargetRef"]["kind"], spec["minReplicas"])


def test_secrets_are_the_same_at_each_run_and_never_include_the_authoritys_key(tmp_path: Path) -> None:
    store = {"statestore": {"type": "Postgres", "credentialsSecretRef": "db"}}
    credentials = {"host": "db", "port": 5432, "username": "shop", "password": "secret"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": credentials}
    given = yaml.safe_dump_all([host(), resource("ActorSystem", "spawn-system", store), secret])
    first, second = (render(given, "--secrets", str(tmp_path), "--format", "json").stdout for _ in range(2))

    assert first == second
    secrets = [each["metadata"]["name"] for each in json.loads(first)["items"] if each["kind"] == "Secret"]
    assert ["spawn-system-client", "spawn-system-metrics-token", "spawn-system-store", "shop-node-identity"] == secrets
    assert "authority.key" not in first


@pytest.mark.parametrize("value", ["y", "N", "1e3", "0o17", "08", "-.5", "1_0e3"])
def test_text_that_kubectl_would_read_as_a_boolean_or_number_is_quoted(value: str) -> None:
    given = SHOP.replace("1.4}", f'1.4, env: [{{name: MODE, value: "{value}"}}]}}')

    assert f"value: '{value}'\n" in render(given).stdout


@pytest.mark.parametrize("value", ["12:30", "1:30.5", "="])
def test_plain_text_that_kubectl_reads_as_a_string_stays_a_string(value: str) -> None:
    plain, quoted = (SHOP.replace("1.4}", f"1.4, env: [{{name: AT, value: {q}{value}{q} }}]}}") for q in ("", "'"))

    assert by_kind(render(quoted)) == by_kind(render(plain))


def test_hosts_of_the_same_name_in_two_systems_are_both_rendered() -> None:
    named = "{name: shop, annotations: {spawn-eigr.io/actor-system: %s}}"
    given = "---\n".join(SHOP.replace("{name: shop}", named % system) for system in ("staging", "live"))
    found = yaml.safe_load_all(render(given).stdout)

    assert ["staging", "live"] == [each["metadata"]["namespace"] for each in found if each["kind"] == "StatefulSet"]


@pytest.mark.parametrize("password", ["007", "1.10", "yes"])
def test_password_that_looks_like_a_number_or_boolean_is_kept_as_written(tmp_path: Path, password: str) -> None:
    store = {"statestore": {"type": "Postgres", "credentialsSecretRef": "db"}}
    given = yaml.safe_dump_all([host(), resource("ActorSystem", "spawn-system", store)])
    given += "---\n{kind: Secret, metadata: {name: db}, stringData: {host: db, username: shop, password: %s}}"
    plain, quoted = (render(given % text, "--secrets", str(tmp_path)) for text in (password, f"'{password}'"))

    assert (0, quoted.stdout) == (plain.exit_code, plain.stdout)


@pytest.mark.parametrize(
    ("given", "message"),
    [(SHOP + SHOP, "line 7: the key 'apiVersion' appears twice"), ('{"kind": 1, "kind": 2}', "'kind' appears twice")],
)
def test_duplicate_key_is_refused(given: str, message: str) -> None:
    ran = render(given)

    assert 0 != ran.exit_code
    assert message in ran.output

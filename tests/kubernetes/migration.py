"""The manual's steps for moving from Spawn 1.4. Its definitions and objects are imitated; its operator does not run."""

import json
import re
import shlex

import pytest

from crdtmesh.wire import payloads
from tests.kubernetes.control_plane import ADDRESS, ROOT, KubectlFailed
from tests.kubernetes.scenarios import SERVICE, SYSTEM, activator, host, invoke, is_gone, resource, schedules
from tests.stores.servers import Postgresql
from tests.stores.spawn_rows import KEY_TEXT, Row, create_snapshots, encrypted


class ClusterPostgresql(Postgresql):
    """Also listens on the bridge of the pods."""

    def _initialize(self):
        super()._initialize()
        with (self.data / "pg_hba.conf").open("a") as rules:
            rules.write("host all all samenet scram-sha-256\n")

    def _command(self):
        return [*super()._command(), f"--listen_addresses=127.0.0.1,{ADDRESS}"]


async def migration(bed):
    """Namespaced resources and a state in PostgreSQL move to the controller."""
    with ClusterPostgresql() as server:
        url = server.new_database()
        type_url, state = payloads.encode({"count": 950})
        create_snapshots(url, [Row("till", encrypted(state), type_url, SYSTEM)])
        await install_spawn(bed, url)
        # This mistake leaves a controller running, which must wait for the right definitions.
        with pytest.raises(KubectlFailed, match=r"spec\.scope.*immutable"):
            await bed.install_controller()

        manual = (ROOT / "docs/guides/spawn.md").read_text().split("\n## Replacing Spawn's operator\n")[1]
        commands, importer = re.findall(r"```\w+\n(.*?)```", manual, re.DOTALL)[:2]
        files = await run_commands(bed, commands)

        async def is_collected():
            return "shop" not in await bed.names("default", "configmaps")

        await bed.until("the operator's objects are gone", is_collected)
        await bed.apply(importer.replace("REGISTRY/", ""))
        await bed.ready("importer", nodes=1, voters=1)
        pod = bed.kubelet.pod("importer-0")
        _, status = await pod.execute(pod.mains[0], "crdtmesh", "status")
        suggested = re.search(r"(crdtmesh import spawn \S+) --dry-run", " ".join(status.split()))
        code, output = await pod.execute(pod.mains[0], *shlex.split(suggested[1]))
        assert 0 == code, output

        await bed.kubectl("create", "-f", "-", given=files["hosts.yaml"])
        await bed.ready("shop", nodes=1, voters=1)
        await bed.kubectl("delete", "actorhost", "importer", "--wait=false")
        await is_gone(bed, "actorhosts", "importer")
        await bed.ready("shop", nodes=1, voters=1)
        await bed.use_client_secret(SYSTEM)
        await bed.until("the activator has its schedule", schedules)
        assert 951 == await invoke(SERVICE, "till", "sell")


async def run_commands(bed, commands):
    """Runs lines of kubectl commands, and returns the files to which they redirect their output."""
    files = {"deploy/kubernetes/controller.yaml": (ROOT / "deploy/kubernetes/controller.yaml").read_text()}
    for line in commands.splitlines():
        command, _, target = line.partition(" > ")
        _, *arguments = shlex.split(command)
        given = files.get(arguments[-1], "")
        if given:
            arguments[-1] = "-"
        files[target] = await bed.kubectl(*arguments, given=given)
    return files


async def install_spawn(bed, url):
    await bed.apply(*map(namespaced_definition, ("ActorSystem", "ActorHost", "Activator")))
    await bed.kubectl("wait", "--for=condition=Established", "crd", "--all")
    await bed.kubectl("create", "namespace", "eigr-functions")
    pod = {
        "metadata": {"labels": {"app": "operator"}},
        "spec": {"containers": [{"name": "operator", "image": "spawn"}]},
    }
    operator = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "spawn-operator", "namespace": "eigr-functions"},
        "spec": {"replicas": 0, "selector": {"matchLabels": {"app": "operator"}}, "template": pod},
    }
    levels = (f"pod-security.kubernetes.io/{mode}=privileged" for mode in ("enforce", "warn"))
    await bed.kubectl("label", "namespace", "eigr-functions", *levels)
    secret = {
        "host": ADDRESS,
        "port": url.port,
        "database": url.database,
        "username": url.user,
        "password": url.password,
        "encryptionKey": KEY_TEXT,
    }
    literals = (f"--from-literal={name}={value}" for name, value in secret.items())
    await bed.kubectl("create", "secret", "generic", "database", "-n", "eigr-functions", *literals)
    system = resource(
        "ActorSystem",
        SYSTEM,
        statestore={"type": "Postgres", "credentialsSecretRef": "database", "pool": {"size": "10"}},
        externalInvocation={"enabled": "true", "externalConnectorRef": "broker"},
    )
    await bed.apply(operator, system, host(replicas=1), activator("0 6 * * *"))
    shop = json.loads(await bed.kubectl("get", "actorhost", "shop", "-n", "default", "-o", "json"))
    owner = {"apiVersion": shop["apiVersion"], "kind": "ActorHost", "name": "shop", "uid": shop["metadata"]["uid"]}
    await bed.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "shop", "ownerReferences": [owner]}})


def namespaced_definition(kind):
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.spawn-eigr.io"},
        "spec": {
            "group": "spawn-eigr.io",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


SCENARIOS = {"migration": migration}

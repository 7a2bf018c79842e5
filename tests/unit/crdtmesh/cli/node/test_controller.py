"""`crdtmesh controller node` starts a pod's node with the controller's choice of voters."""

import os

from click.testing import CliRunner

from crdtmesh.cli.node import controller, up
from crdtmesh.controller import names


def test_node_of_a_pod_ignores_voters_max(monkeypatch):
    pod = {"CRDTMESH_NAME": "shop-0", names.VOTERS_VARIABLE: "shop-0"}
    monkeypatch.setattr(os, "environ", {**pod, "CRDTMESH_VOTERS_MAX": "3", "CRDTMESH_VOTER_PREFERRED": "true"})
    started_with = {}
    monkeypatch.setattr(up.command, "invoke", lambda _: started_with.update(os.environ))

    result = CliRunner().invoke(controller.command, ["node"], catch_exceptions=False)

    assert 0 == result.exit_code
    assert "true" == started_with["CRDTMESH_VOTES"]
    assert "CRDTMESH_VOTERS_MAX" not in started_with
    assert "CRDTMESH_VOTER_PREFERRED" not in started_with

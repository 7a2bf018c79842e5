"""Prepares the start of a node in a pod: turns the voter plan (which pods vote) into this node's settings."""

import os
from collections.abc import Mapping
from pathlib import Path

from crdtmesh.controller import names
from crdtmesh.controller.scaling import VoterPlan
from crdtmesh.errors import ConfigError


def settings(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables for `votes` and `expected_nodes`.

    Raises:
        ConfigError: the variables of a controller's pod are absent.
    """
    name = environment.get("CRDTMESH_NAME")
    if not name or names.VOTERS_VARIABLE not in environment:
        raise ConfigError("this command starts the node in the pods of an ActorHost; elsewhere use crdtmesh up")
    plan = VoterPlan(tuple(environment[names.VOTERS_VARIABLE].split()), environment.get(names.SOLE_VOTER_VARIABLE, ""))
    return {
        "CRDTMESH_VOTES": str(name in plan.voters).lower(),
        "CRDTMESH_EXPECTED_NODES": str(plan.expected_nodes(name)),
    }


def prepare_protos(environment: Mapping[str, str]) -> None:
    """Puts a placeholder into the shared folder of `.proto` files, unless the folder has such a file or is read-only.

    The application copies its files there after the node has started, and a node follows the folder only if it held a
    file at the start.
    """
    if not (named := environment.get("PROXY_GRPC_INCLUDE_PROTOS_PATH")):
        return
    folder = Path(named)
    if not folder.exists() and os.access(folder.parent, os.W_OK):
        folder.mkdir()
        folder.chmod(0o777)  # the application may run as another user
    if os.access(folder, os.W_OK) and not any(folder.rglob("*.proto")):
        (folder / "crdtmesh.proto").write_text('syntax = "proto3";\n')

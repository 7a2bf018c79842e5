"""A nursery (see `tests.nursery`) for one version of crdtmesh. Besides commands, it forks hosts, and nodes that can be
partitioned like those of `crdtmesh trial`."""

from __future__ import annotations

import ctypes
import gc
import importlib
import os
import pkgutil
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping
from typing import BinaryIO

from tests.nursery.node import ROOT, Forked, _fork

PR_SET_PDEATHSIG = 1
# Packages whose modules nodes, hosts and commands would import as they need them.
PRELOADED = ("crdtmesh.cli", "crdtmesh.identity", "crdtmesh.mirror", "crdtmesh.sdk", "gossip")

# Replaces the minutes after which `voters_max` replaces an unreachable voter.
REPLACE_AFTER_S = 10.0
# The variable that names a bug of `simulations.planted`, to plant in every node.
PLANTED = "TOGETHER_PLANTED"


class Nursery:
    """`variables` select the version, and apply to every fork."""

    def __init__(self, variables: Mapping[str, str]) -> None:
        inherited = {key: value for key, value in os.environ.items() if not key.startswith("CRDTMESH_")}
        self._environment = {**inherited, **variables}
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-m", __name__, str(theirs.fileno())],
                stdin=subprocess.DEVNULL,
                stdout=theirs.fileno(),  # unused, but must not be seekable, like a node's output
                cwd=ROOT,
                env=self._environment,
                pass_fds=(theirs.fileno(),),
                start_new_session=True,
            )

    async def fork(self, *arguments: str, folder: str, log: BinaryIO, **variables: str) -> Forked:
        """Starts `crdtmesh ...`, `host ...` or `node CONTROL-SOCKET ...`."""
        environment = {**self._environment, **variables}
        return await _fork(self._socket, {"arguments": [*arguments], "folder": folder, "environment": environment}, log)

    def close(self) -> None:
        """Ends the nursery, and with it all its forks."""
        self._socket.close()
        self._process.wait()


def _adapt_voters_max() -> None:
    """Shortens the wait for an unreachable voter, and plants the bug that the environment names."""
    if chooser := sys.modules.get("crdtmesh.node.voting.chooser"):  # the previous release has none
        platform = importlib.import_module("crdtmesh.node.machine").Platform
        for owner in (chooser.Chooser, platform):  # a node passes its platform's value
            owner.__init__.__kwdefaults__["replace_after_s"] = REPLACE_AFTER_S
        # The planted bugs import modules that the previous release lacks.
        if "crdtmesh.runtime.durable.delivery.open_work" in sys.modules and (bug := os.environ.get(PLANTED)):
            from simulations.planted import late_retries, offline, patching, queues, voters

            module = next((each for each in (queues, late_retries, offline) if hasattr(each, bug)), voters)
            getattr(module, bug)(patching.Patch())


def main() -> None:
    from tests.nursery import process  # noqa: I001 - first, as it explains
    from crdtmesh.cli.node.up import command as up
    from crdtmesh.node.members.injected_partitions import InjectedPartitions
    from crdtmesh.sdk.host import host

    process.load_node()
    process.loop_factory()
    for package in map(importlib.import_module, PRELOADED):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.endswith("__main__"):
                importlib.import_module(module.name)
    _adapt_voters_max()
    gc.collect()
    gc.freeze()
    arguments = process.serve(socket.socket(fileno=int(sys.argv[1])))
    if arguments is None:
        return
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    program, *sys.argv[1:] = arguments
    if program == "host":
        sys.exit(host.main(owns_process=True))
    if program == "node":
        control = socket.socket(socket.AF_UNIX)
        control.connect(sys.argv[1])
        up.main(sys.argv[2:], obj=InjectedPartitions(control))
    process.run_command()


if __name__ == "__main__":
    main()

"""30 real nodes on a LAN: the time until they form one mesh, and what an idle non-voter costs.

Each node has a host with two actors, a certificate, `voters_max = 5` and a network namespace of its own on a bridge.
All start at once with empty disks, and find each other by mDNS. `formed` is the time until each is ready, is linked to
all others, and knows the same voters. `start_messages` is what a node has sent over its links by then.

The idle figures are means over the non-voters. `idle_messages` counts link messages and gossip packets.
`idle_frames` counts what a node really writes: frames, which hold several messages or a link's keepalive, and gossip
packets. `idle_cpu` is for the node's process, and `idle_host_cpu` for its host.

The bridge is in private namespaces, so nothing reaches the machine's network. This needs Linux with `unshare` and `ip`,
and either root or user namespaces.
"""

from __future__ import annotations

import contextlib
import io
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

import psutil  # type: ignore[import-untyped]

from benchmarks.footprint.readings import figure
from benchmarks.harness import Options, progress
from benchmarks.load import announce
from benchmarks.measures import Line
from benchmarks.processes import ChildFailed, Children
from crdtmesh.cli.main import cli
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.sync import Client

_UNITS: Final = {
    "formed": "s",
    "start_messages": "messages",
    "idle_messages": "/s",
    "idle_frames": "/s",
    "idle_cpu": "% of a core",
    "idle_host_cpu": "% of a core",
}
CASES: Final = tuple(_UNITS)

VOTERS_MAX: Final = 5
FORMING_S_MAX: Final = 240.0
SETTLE_S: Final = 15.0
"""Gossip has spread all news, and the nodes have updated their tags."""

_POLL_S: Final = 1.0
_ENCLOSED: Final = "enclosed"
_UNSHARE: Final = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")


def run(children: Children, options: Options) -> Iterator[Line]:
    """Starts one mesh and yields a line per case. The idle time is `options.pairs` times twice `options.seconds`."""
    if not (shutil.which("unshare") and shutil.which("ip")):
        raise ChildFailed("the programs `unshare` and `ip` are needed")
    idle_s = 2 * options.pairs * options.seconds
    command = ("benchmarks.large_mesh", str(children.folder("lan")), str(options.nodes), str(idle_s))
    progress(f"large_mesh: starting {options.nodes} nodes")
    figures = children.server("large-mesh", command, timeout_s=FORMING_S_MAX + SETTLE_S + idle_s + 60).ready
    for case in filter(options.wants, CASES):
        yield replace(figure(case, figures[case], _UNITS[case]), bench="large_mesh", concurrency=options.nodes)


# --- inside the private namespaces, whose processes all end with this one


class _NotFormed(Exception):
    """A node is not a full member of the mesh yet."""


class _Usage(NamedTuple):
    """What a node has sent since its start, as of the monotonic time `at_s`."""

    at_s: float
    link_messages: int
    link_frames: int
    gossip_packets: int


class _Machine:
    """A network namespace on the bridge, with one node."""

    def __init__(self, folder: Path, number: int) -> None:
        self.name = name = f"n{number}"
        self._home = folder / name
        self._home.mkdir()
        self._identity = folder / "identity"
        _administer(self._identity, "issue", name)
        _ip(f"netns add {name}", f"link add {name} up master lan type veth peer name eth0 netns {name}")
        address = f"10.7.{number // 250}.{number % 250 + 2}/16"
        _ip("link set lo up", "link set eth0 up", f"address add {address} dev eth0", namespace=name)
        _ip("route add default via 10.7.0.1", namespace=name)
        self._client = Client(f"unix:{self._home}/run/node.sock", timeout=30.0)

    def start(self) -> None:
        command = ["ip", "netns", "exec", self.name, sys.executable, "-m", "crdtmesh.cli", "up", "--name", self.name]
        command += ["--cluster", "benchmarks", "--bind", "0.0.0.0", "--voters-max", str(VOTERS_MAX)]
        command += ["--data-dir", str(self._home), "--identity-dir", str(self._identity)]
        command += ["--actors", "benchmarks.failover_actors:system"]
        with self._home.with_suffix(".log").open("w") as log:
            self._process = subprocess.Popen(command, stdout=log, stderr=log)

    def voters(self, nodes: int) -> tuple[str, ...]:
        """Returns the voters if the node is ready, has a host and a majority, and is linked to all others.

        Raises:
            _NotFormed: it is not so yet.
        """
        if self._process.poll() is not None:
            raise ChildFailed(f"{self.name} has ended: {self._home.with_suffix('.log').read_text()[-500:]}")
        try:
            status = self._client.status()
        except CallError as error:
            raise _NotFormed(f"{self.name}: {error}") from None
        links, majority = sum(peer.is_linked for peer in status.peers), status.majority
        has_voters = len(majority.voters) == VOTERS_MAX and not majority.is_lost
        if not (links == nodes - 1 and has_voters and status.state == "ready" and status.hosts):
            raise _NotFormed(f"{self.name} is {status.state}, with {links} links, {status.hosts} hosts and {majority}")
        return tuple(majority.voters)

    def usage(self) -> _Usage:
        counters = self._client.status().counters
        sent = counters["link.messages_out"], counters["link.frames_out"], counters["gossip.packets_sent"]
        return _Usage(time.monotonic(), *sent)

    def cpu_s(self) -> tuple[float, float]:
        """Returns the CPU time of the node, and that of its host."""
        node = psutil.Process(self._process.pid)
        return _cpu_s(node), sum(map(_cpu_s, node.children(recursive=True)))


def _cpu_s(process: psutil.Process) -> float:
    times = process.cpu_times()
    return float(times.user + times.system)


def _ip(*lines: str, namespace: str = "") -> None:
    options = ("-netns", namespace) if namespace else ()
    subprocess.run(["ip", *options, "-batch", "-"], input="\n".join(lines), text=True, check=True)


def _administer(identity: Path, *arguments: str) -> None:
    with contextlib.redirect_stdout(io.StringIO()):
        cli(["certs", *arguments, "--identity-dir", str(identity), "--cluster", "benchmarks"], standalone_mode=False)


def _await_one_mesh(machines: Sequence[_Machine], until_s: float) -> tuple[str, ...]:
    """Returns the voters once all nodes agree. Each poll ends at the first unready node, to add little load."""
    while True:
        try:
            lists = {each.voters(len(machines)) for each in machines}
            if len(lists) == 1:
                return lists.pop()
            problem = f"the voter lists are {lists}"
        except _NotFormed as error:
            problem = str(error)
        if time.monotonic() > until_s:
            raise ChildFailed(f"no mesh within {FORMING_S_MAX:.0f} s: {problem}")
        time.sleep(_POLL_S)


def _idle_figures(machines: Sequence[_Machine], seconds: float) -> dict[str, float]:
    """Returns the idle cases. The CPU time is read between the requests for the counters, which cost some."""
    before = [each.usage() for each in machines]
    began_s, cpu_before = time.monotonic(), [each.cpu_s() for each in machines]
    time.sleep(seconds)
    took_s, cpu_after = time.monotonic() - began_s, [each.cpu_s() for each in machines]
    messages, frames = [], []
    for first, last in zip(before, [each.usage() for each in machines], strict=True):
        packets, between_s = last.gossip_packets - first.gossip_packets, last.at_s - first.at_s
        messages.append((last.link_messages - first.link_messages + packets) / between_s)
        frames.append((last.link_frames - first.link_frames + packets) / between_s)
    node_s = statistics.mean(node for node, _ in cpu_after) - statistics.mean(node for node, _ in cpu_before)
    host_s = statistics.mean(host for _, host in cpu_after) - statistics.mean(host for _, host in cpu_before)
    return {
        "idle_messages": statistics.mean(messages),
        "idle_frames": statistics.mean(frames),
        "idle_cpu": 100 * node_s / took_s,
        "idle_host_cpu": 100 * host_s / took_s,
    }


def measure(folder: Path, nodes: int, idle_s: float) -> None:
    """Builds the LAN, runs the nodes, and prints the figures as this process's ready line."""
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)  # where `ip` lists its namespaces
    _ip("link add lan up type bridge mcast_snooping 0")
    _administer(folder / "identity", "init")
    machines = [_Machine(folder, number) for number in range(nodes)]
    began_s = time.monotonic()
    for machine in machines:
        machine.start()
    voters = _await_one_mesh(machines, began_s + FORMING_S_MAX)
    formed_s = time.monotonic() - began_s
    start_messages = statistics.mean(each.usage().link_messages for each in machines)
    time.sleep(SETTLE_S)
    idle = _idle_figures([each for each in machines if each.name not in voters], idle_s)
    announce(formed=formed_s, start_messages=start_messages, **idle)


if __name__ == "__main__":
    if sys.argv[-1] != _ENCLOSED:
        as_user = () if os.geteuid() == 0 else ("--user", "--map-root-user")
        again = (sys.executable, "-m", "benchmarks.large_mesh", *sys.argv[1:], _ENCLOSED)
        os.execvp("unshare", [*_UNSHARE, *as_user, *again])
    measure(Path(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3]))

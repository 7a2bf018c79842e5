"""Follows the section on systemd of docs/operations/deploying.md on three machines: `python -m tests.systemd`.

The commands are read from the page. Only its first two, which install from a package index, are left out. Needs root
and a cgroup2 file system. The machines get new network, mount and process namespaces, so they reach nothing outside.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.systemd.machine import BRIDGE, ROOT, Machine, ip, until

NAMES = ("office", "till", "stock")
SHOP = """
from dataclasses import dataclass
from crdtmesh.sdk import Context, System, action

system = System("shop")

@dataclass
class Sales:
    count: int = 0

@system.actor("till", state=Sales)
class Till:
    @action
    def sell(self, ctx: Context[Sales]) -> int:
        ctx.state.count += 1
        return ctx.state.count
"""


class Guide:
    """Runs the page's blocks of commands."""

    def __init__(self, machines):
        page = (ROOT / "docs/operations/deploying.md").read_text()
        section = page[page.index("## systemd") : page.index("## A container")]
        self.install, self.settings, self._as_node, self.start, self.drill = re.findall(r"(?s)```\n(.*?)```", section)
        self._machines = machines
        self._token = ""

    def follow(self, block):
        """Runs each line on the machines that the last comment names, or else on all. Returns the outputs."""
        names, outputs = NAMES, []
        for line in block.splitlines():
            if line.startswith("# On "):
                names = line.removeprefix("# On ").removesuffix(":").split(" and ")
            elif not re.search(r"-m venv|pip install", line):
                outputs += [self.run(name, line) for name in names]
        return outputs

    def run(self, name, line):
        output = self._machines[name].run(self._as_node + line, TOKEN=self._token)
        if token := re.search(r"crdtmesh-join-\S+", output):
            self._token = token[0]
        return output.strip()

    def majority(self, name):
        # `status` exits with 1 while it has a warning.
        return json.loads(self.run(name, "as_node status --format json || true"))["majority"]

    def has_three_voters(self):
        found = map(self.majority, NAMES)
        return all(sorted(NAMES) == sorted(each["voters"]) and not each["missing"] for each in found)


def scenario(machines):
    guide = Guide(machines)
    guide.follow(guide.install)
    for machine in machines.values():
        machine.write("opt/actors/shop.py", SHOP)
    guide.follow(guide.settings)
    guide.follow(guide.start)
    until("three machines vote", guide.has_three_voters)
    assert "1" == guide.run("till", "as_node invoke shop/till sell")

    check_failed_release(machines["till"])
    check_commands_of_root(guide, machines["office"])
    until("three machines vote", guide.has_three_voters)

    _, while_stopped, _, _, restored, _, afterwards = guide.follow(guide.drill)
    assert ["2", "3"] == [while_stopped, afterwards]
    assert 'node = "stock"' in restored
    until("the restored node votes", guide.has_three_voters)
    machines["office"].power_off()
    until("office is gone", lambda: ["office"] == guide.majority("stock")["missing"])
    assert "4" == guide.run("stock", "as_node invoke shop/till sell --timeout 60 --operation-id last")


def check_failed_release(machine):
    working = f"node {machine.name} of cluster crdtmesh"
    until("the status is clean", lambda: working == machine.status_text())
    machine.write("opt/actors/shop.py", f"import a_missing_package\n{SHOP}")
    machine.run("systemctl restart crdtmesh")
    until("the status names the failed release", lambda: "shop:system is not running" in machine.status_text())
    until("its cause is an error in the journal", lambda: "a_missing_package" in machine.journal("--priority err"))
    assert "host.ended" in machine.journal("--priority warning")
    assert "host.started" not in machine.journal("--priority warning")
    assert not re.search(r"(?m)^<\d>", machine.journal(""))

    machine.write("opt/actors/shop.py", SHOP)
    until("the status is clean once the actors run", lambda: working == machine.status_text())


def check_commands_of_root(guide, machine):
    """Root changes the node's keys by mistake, and the node and its user can still read them."""
    as_root = "cd /etc/crdtmesh && HOME=/var/lib/crdtmesh /opt/crdtmesh/bin/crdtmesh"
    guide.run(machine.name, "as_node keys generate --storage storage.key")
    machine.run("""echo 'storage_key_file = "storage.key"' >> /etc/crdtmesh/crdtmesh.toml""")
    machine.run(f"{as_root} keys rotate --storage storage.key")
    machine.run(f"{as_root} tokens issue app --role client")
    machine.run(f"{as_root} certs issue --renew")
    assert "" == machine.run("find /etc/crdtmesh /var/lib/crdtmesh ! -user crdtmesh")
    machine.run("systemctl restart crdtmesh")


def run_inside(folder, group):
    assert 1 == os.getpid(), "run the scenario with `python -m tests.systemd`"
    for number in (signal.SIGINT, signal.SIGTERM):  # the first process of a namespace would ignore them
        signal.signal(number, lambda *_: os._exit(1))
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)  # for the names of network namespaces
    ip(f"link add {BRIDGE} type bridge mcast_snooping 0", f"link set {BRIDGE} up")
    addresses = {name: f"192.168.1.{10 + index}" for index, name in enumerate(NAMES)}
    machines = {name: Machine(name, address, folder=folder, group=group) for name, address in addresses.items()}
    try:
        scenario(machines)
    except AssertionError:
        for machine in [each for each in machines.values() if each.is_on]:
            print(f"--- {machine.name}: {machine.status_text()}\n{machine.journal('--lines 30')}", flush=True)
        raise


def own_control_group():
    mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
    hierarchy = next((point for _, point, kind, *_ in mounts if kind == "cgroup2"), None)
    if hierarchy is None or os.geteuid():
        sys.exit("this scenario needs root and a cgroup2 file system")
    return Path(hierarchy + re.search(r"(?m)^0::(.*)", Path("/proc/self/cgroup").read_text())[1])


def main():
    parent = own_control_group()
    # Not in /tmp, which may be in memory: nodes would then take their disks for temporary.
    folder = Path(tempfile.mkdtemp(prefix="crdtmesh-systemd-", dir="/var/tmp"))
    group = parent / folder.name
    group.mkdir()
    isolated = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
    try:
        done = subprocess.run([*isolated, sys.executable, "-m", "tests.systemd", folder, group], cwd=ROOT, check=False)
    finally:
        for path, _, _ in os.walk(group, topdown=False):
            os.rmdir(path)
        shutil.rmtree(folder)
    print("failed" if done.returncode else "passed")
    return done.returncode


if __name__ == "__main__":
    sys.exit(run_inside(*map(Path, sys.argv[1:])) if sys.argv[1:] else main())

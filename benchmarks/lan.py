"""Machines for a real partition: network namespaces on a bridge. Linux only.

The bridge is created in this process's namespace, so start the benchmark with `offline.PREFIX`.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from typing import Final

from benchmarks import offline
from benchmarks.processes import ChildFailed, Machine

_BRIDGE: Final = "switch"
_SUBNET: Final = "10.77.0"
_RTO_MAX: Final = "/proc/sys/net/ipv4/tcp_rto_max_ms"


@contextlib.contextmanager
def machines(count: int) -> Iterator[list[Machine]]:
    """Yields machines that reach each other and this process.

    Raises:
        ChildFailed: this process has a network, which the bridge would change.
    """
    if not offline.is_offline():
        raise ChildFailed("a network namespace with only loopback expected")
    with contextlib.ExitStack() as stack:
        _ip(f"link add {_BRIDGE} type bridge")
        stack.callback(_ip, f"link delete {_BRIDGE}")
        _ip(f"address add {_SUBNET}.254/24 dev {_BRIDGE}")
        _ip(f"link set {_BRIDGE} up")
        yield [_add_machine(stack, f"{_SUBNET}.{number}") for number in range(1, count + 1)]


def disconnect(machine: Machine) -> None:
    """Drops all packets from and to a machine, without an error on either side."""
    _ip(f"link set {_port_of(machine.host)} nomaster")


def reconnect(machine: Machine) -> None:
    """Undoes `disconnect`."""
    _ip(f"link set {_port_of(machine.host)} master {_BRIDGE}")


def limit_tcp_backoff(machine: Machine) -> None:
    """Makes a machine's TCP retransmit at least once a second. Does nothing before Linux 6.15.

    Otherwise a connection that outlives a partition stays silent for up to the length of that partition.
    """
    script = f"if [ -e {_RTO_MAX} ]; then echo 1000 > {_RTO_MAX}; fi"
    subprocess.run([*machine.prefix, "sh", "-c", script], check=True)


def _add_machine(stack: contextlib.ExitStack, host: str) -> Machine:
    # This process keeps the namespace alive until its input is closed.
    command = ["unshare", "--net", "sh", "-c", "echo && exec cat"]
    holder = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    assert holder.stdout is not None
    holder.stdout.readline()
    machine, port = Machine(host, ("nsenter", "--target", str(holder.pid), "--net")), _port_of(host)
    _ip(f"link add {port} type veth peer name eth0 netns {holder.pid}")
    stack.callback(_ip, f"link delete {port}")
    _ip(f"link set {port} master {_BRIDGE} up")
    for arguments in ("link set lo up", f"address add {host}/24 dev eth0", "link set eth0 up"):
        _ip(arguments, machine.prefix)
    return machine


def _port_of(host: str) -> str:
    return f"port{host.rpartition('.')[2]}"


def _ip(arguments: str, prefix: tuple[str, ...] = ()) -> None:
    subprocess.run([*prefix, "ip", *arguments.split()], check=True)

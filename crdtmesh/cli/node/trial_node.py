"""A trial node: `crdtmesh up` with network partitions that its supervisor can inject.

    python -m crdtmesh.cli.node.trial_node DESCRIPTOR [OPTION]...

DESCRIPTOR is an inherited socket on which the table of unreachable peers arrives
(`crdtmesh.node.members.injected_partitions`).
"""

import socket
import sys

from crdtmesh.cli.node.up import command
from crdtmesh.node.members.injected_partitions import InjectedPartitions

if __name__ == "__main__":
    control = socket.socket(fileno=int(sys.argv[1]))
    command.main(sys.argv[2:], prog_name="crdtmesh.cli.node.trial_node", obj=InjectedPartitions(control))

"""A node like `crdtmesh up` that never starts a checkpoint, as the baseline of `benchmarks.checkpoints`."""

import functools

from crdtmesh.cli.main import cli
from crdtmesh.node import cores
from crdtmesh.replication.options import ReplicationOptions

if __name__ == "__main__":
    never = functools.partial(ReplicationOptions, checkpoint_log_bytes=1 << 60, checkpoint_log_rows=1 << 60)
    vars(cores)["ReplicationOptions"] = never
    cli()

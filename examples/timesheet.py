"""Timesheets, one actor for each person, whose state, arguments and results are protobuf messages.

    crdtmesh up --system office --actors examples.timesheet:system
    python -m examples.timesheet ann 90
    crdtmesh invoke office/ann worked

This example uses protobuf's well-known types. In your application, use the classes that `protoc` generates from your
`.proto` files. Nodes never parse these messages.
"""

import os
import sys

from google.protobuf.duration_pb2 import Duration

from crdtmesh.sdk import Context, System, action
from crdtmesh.sdk.sync import Client

system = System("office")


@system.actor("timesheet", unnamed=True, state=Duration)
class Timesheet:
    """What one person has worked."""

    @action
    def work(self, ctx: Context[Duration], session: Duration) -> Duration:
        """Adds a work session, and returns the total."""
        ctx.state.FromTimedelta(ctx.state.ToTimedelta() + session.ToTimedelta())
        return ctx.state

    @action
    def worked(self, ctx: Context[Duration]) -> Duration:
        """Returns the total time worked."""
        return ctx.state


def main(name: str, minutes: int) -> None:
    """Records a work session of this many minutes."""
    with Client(os.environ.get("CRDTMESH_ENDPOINT", "127.0.0.1:9980")) as client:
        session = Duration(seconds=60 * minutes)
        total = client.invoke("office", name, "work", session, parent="timesheet", returns=Duration)
        print(f"{name} worked {total.ToTimedelta()}")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: python -m examples.timesheet NAME MINUTES")
    main(sys.argv[1], int(sys.argv[2]))

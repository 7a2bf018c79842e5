"""What `test_reply_actions` shares with other tests."""

import json

from crdtmesh.common.call_metadata import JOB_ANSWERS_METADATA, JOB_ERROR_METADATA, JOB_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, TYPE_URL, definition

ORDER = ActorAddress(SYSTEM, "order")


class Shop(Cluster):
    """A cluster whose node `a` also hosts an order, which is stateless so that it shows duplicate replies."""

    def __init__(self, names="abc"):
        super().__init__(names)
        self.order = self["a"].connect(definition(ORDER))
        self.deliver()

    def pay(self, *, worker=ECHO, answers="echo", **options):
        call = self["a"].call(ORDER, "echo")
        (turn,) = self.order.take()
        metadata = {JOB_METADATA: "j1", JOB_ANSWERS_METADATA: answers, **options}
        effect = Invocation(worker, "echo", TYPE_URL, b"", True, None, metadata, self["a"].wall_ms, ())
        self.order.answer([(turn.number, "", b"", TurnEffects(workflow=Workflow([effect], None, None)))], [])
        self.run(500)
        return call

    @property
    def owner(self):
        return self.job("a").node

    def fail(self, message):
        host, number = self.turns[self.owner][-1]
        host.answer([], [(number, message, ErrorCode.HANDLER_ERROR)])

    def replies(self):
        found = []
        for _ in range(4):
            self.run(250)
            turns = self.order.take()
            self.order.answer([(turn.number, "", b"", ()) for turn in turns], [])
            found += turns
        return found

    def error(self):
        (reply,) = self.replies()
        return json.loads(reply.extra.metadata[JOB_ERROR_METADATA])

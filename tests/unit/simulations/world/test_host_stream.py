"""The simulated stream between a host and its node."""

from types import SimpleNamespace

from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from simulations.world.hosts import _HostEnd


async def test_traceback_of_a_job_does_not_bring_the_path_of_the_checkout_into_a_run():
    sent = []
    end = _HostEnd(SimpleNamespace(put=sent.append), None)
    for folder in ("/a", "/another/checkout"):
        text = f'Traceback (most recent call last):\n  File "{folder}/jobs.py", line 1, in bake\nOSError: cold\n'
        await end.write(pb.HostBatch(failures=[pb.TurnFailure(turn=1, traceback=text)]))
    assert ["OSError: cold"] * 2 == [pb.HostBatch.FromString(data).failures[0].traceback for data in sent]

"""What a fake node needs so that a client connects to it."""

from crdtmesh.version import __version__
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc


class CurrentActors(actors_pb2_grpc.ActorsServicer):
    """Reports today's version."""

    async def Probe(self, request, context):  # noqa: N802
        return actors_pb2.ProbeResponse(version=__version__)

"""What the SDK does for a node of the previous release."""

import grpc

from crdtmesh.sdk import older_nodes
from crdtmesh.sdk.transport.unary import call_error
from crdtmesh.version import PREVIOUS_RELEASE, __version__


def test_patch_of_the_previous_release_counts_as_older() -> None:
    versions = [PREVIOUS_RELEASE, "1.0.1", __version__, "10.0.0"]

    assert [True, True, False, False] == [older_nodes.is_older(version) for version in versions]


def test_error_for_a_table_names_the_remedy() -> None:
    trailers = grpc.aio.Metadata(("crdtmesh-error", "invalid_request"), ("crdtmesh-outcome", "not_applied"))
    details = "no data type 'Row'; it has Text"
    error = call_error(grpc.aio.AioRpcError(grpc.StatusCode.INVALID_ARGUMENT, grpc.aio.Metadata(), trailers, details))

    assert older_nodes.refusal("a table") in str(error)
    assert "not_applied" == error.outcome

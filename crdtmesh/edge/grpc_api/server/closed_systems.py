"""Refuses the requests of the node's own services that name a system which a policy has closed to their caller."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from crdtmesh.edge.access import LOCAL, Access, current
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.calls.errors import abort
from crdtmesh.edge.request_systems import systems_in
from crdtmesh.runtime.errors import ErrorCode


async def refuse_closed(access: Access, request: Any, context: Context) -> None:
    """Aborts the call if the current caller may not use a system of its request."""
    if current() is LOCAL:
        return
    for system in systems_in(request):
        if denial := access.check_system(system):
            await abort(context, ErrorCode.FORBIDDEN, denial)


def add_checked(add: Callable[[Any], None], access: Access, server: Any) -> None:
    """Adds a service to a caller in this process, such as the JSON API, whose requests pass no `GuardedServer`."""
    add(_CheckingServer(server, access))


class _CheckingServer:
    """A stand-in for a server that puts `refuse_closed` before each method with a single request."""

    def __init__(self, server: Any, access: Access) -> None:
        self._server = server
        self._access = access

    def add_generic_rpc_handlers(self, handlers: object) -> None:
        """Does nothing, because `add_registered_method_handlers` receives the same handlers next."""

    def add_registered_method_handlers(self, service: str, handlers: Mapping[str, Any]) -> None:
        """Passes on the methods of a service."""
        checked = {
            name: each._replace(
                unary_unary=self._checked(each.unary_unary), unary_stream=self._checked(each.unary_stream)
            )
            for name, each in handlers.items()
        }
        self._server.add_registered_method_handlers(service, checked)

    def _checked(self, behavior: Callable[[Any, Context], Awaitable[Any]] | None) -> Any:
        if behavior is None:
            return None

        async def serve(request: Any, context: Context) -> Any:
            await refuse_closed(self._access, request, context)
            return await behavior(request, context)

        return serve

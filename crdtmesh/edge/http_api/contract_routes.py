"""Routes to users' `.proto` services: a request reaches a method by a `google.api.http` path, or by its gRPC path."""

from __future__ import annotations

import functools
from collections.abc import Collection

from google.protobuf.descriptor import MethodDescriptor

from crdtmesh.edge.contracts.fields import field_named
from crdtmesh.edge.contracts.services import Contracts
from crdtmesh.edge.http_api import contracts as http_contracts
from crdtmesh.edge.http_api import web_calls
from crdtmesh.edge.http_api.cors import PREFLIGHT, is_preflight
from crdtmesh.edge.http_api.guard import TICKET_PARAMETER
from crdtmesh.edge.http_api.request import Request
from crdtmesh.edge.http_api.routes import Route, only, text


def contract_route(contracts: Contracts, request: Request, others: Collection[str]) -> Route | None:
    """Returns the route of a request, or None if no user-defined service has its path.

    Args:
        request: a request that matched none of the node's own routes.
        others: the HTTP methods that the node itself serves at this path.
    """
    path = request.raw_path.partition("?")[0]
    called = contracts.method(path)
    if is_preflight(request) and (called is not None or contracts.transcoding.verbs(path)):
        return PREFLIGHT
    wanted = contracts.transcoding.find(request.method, path)
    form = None if called is None else web_calls.form_of(called, request)
    # A `google.api.http` path may equal a method's gRPC path. It then takes precedence for JSON requests.
    if called is not None and form is not None and (wanted is None or not form.is_json):
        call = functools.partial(web_calls.serve, contracts, called, form)
        tell = functools.partial(web_calls.tell, form)
        return Route(path, call, method="contract", tell=tell, is_for_pages=True, is_stream=called.server_streaming)
    if wanted is not None:
        serve = functools.partial(http_contracts.serve, contracts, wanted)
        return Route(
            wanted.binding.template.text,
            serve,
            method="contract",
            tell=http_contracts.tell,
            is_for_pages=True,
            takes_ticket=request.method == "GET" and _takes_ticket(wanted.binding.method),
            is_stream=wanted.binding.method.server_streaming,
        )
    if called is not None and request.method == "POST":
        return Route("unknown", functools.partial(web_calls.refuse_type, called), is_for_pages=True)
    verbs = contracts.transcoding.verbs(path)
    if called is not None and not verbs:
        return only({*others, "POST"}, text, is_for_pages=True)
    return only({*others, *verbs}, http_contracts.tell, is_for_pages=True) if verbs else None


def _takes_ticket(method: MethodDescriptor) -> bool:
    """Whether a method streams, and its request has no field that the ticket in a query would fill."""
    return method.server_streaming and field_named(method.input_type, TICKET_PARAMETER) is None

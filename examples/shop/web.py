"""A till's HTTP API and page."""

import contextlib
import json
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from uuid import UUID

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse, StreamingResponse
from fastapi.staticfiles import StaticFiles
from pydantic import BaseModel

from crdtmesh.sdk import CallError, Client, Refused, RightsUnreachable, SoldOut

from .payments import Card
from .till import Till

STATIC = Path(__file__).with_name("static")


class SaleRequest(BaseModel):
    """The body of `PUT /sales/ID`."""

    product: str
    card: Card


class DeliveryRequest(BaseModel):
    """The body of `PUT /deliveries/ID`."""

    product: str
    count: int


def local_app() -> FastAPI:
    """Returns the application for this machine's node, or for the node at `CRDTMESH_ENDPOINT`."""
    client = Client()
    till = Till(socket.gethostname(), client)

    @contextlib.asynccontextmanager
    async def lifespan(_: FastAPI) -> AsyncIterator[None]:
        async with client, till.opened():
            yield

    app = FastAPI(lifespan=lifespan, openapi_url=None)
    app.mount("/", till_app(till))
    return app


def till_app(till: Till) -> FastAPI:
    """Returns the routes of an open till. The browser chooses the ids, so it can safely repeat a request."""
    app = FastAPI(title="Till", exception_handlers={CallError: _error_response})

    @app.put("/sales/{sale_id}", status_code=204)
    async def sell(sale_id: UUID, sale: SaleRequest) -> None:
        await till.sell(str(sale_id), sale.product, sale.card)

    @app.put("/deliveries/{delivery_id}", status_code=204)
    async def deliver(delivery_id: UUID, delivery: DeliveryRequest) -> None:
        await till.deliver(str(delivery_id), delivery.product, delivery.count)

    @app.get("/events")
    async def events() -> StreamingResponse:
        messages = (f"data: {json.dumps(view)}\n\n" async for view in till.views())
        return StreamingResponse(messages, media_type="text/event-stream")

    app.mount("/", StaticFiles(directory=STATIC, html=True))
    return app


async def _error_response(_: Request, error: CallError) -> JSONResponse:
    """Returns 409 for a definite refusal, and 503 if the browser should repeat its request."""
    match error:
        case SoldOut():
            return JSONResponse({"message": "Sold out."}, 409)
        case RightsUnreachable():
            return JSONResponse({"message": "Not sold: an unreachable till holds the rest."}, 409)
        case Refused():
            return JSONResponse({"message": str(error)}, 409)
        case _:
            return JSONResponse({"message": str(error)}, 503)

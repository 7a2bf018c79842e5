"""OpenAPI document of `/mesh/v1/`: its paths, and a path for each action whose host has declared a schema. No I/O.

This is the API of the web UI, and any program may use it. A request needs the same role as the corresponding [gRPC
method](grpc.md). If one of your own services declares the same path, that service takes precedence.

Names are percent-encoded as usual. Slashes in a key need no encoding, and `?key=` accepts any key. A body needs the
content type `application/json`. A call passes its headers `traceparent` and `tracestate` on.

A parameter or a field of the body that this page does not list for the route gets status 400, before anything runs.
Names that begin with `_`, such as cache breakers, are ignored. A URL whose escapes are not UTF-8 gets 400 too.

## Replies and errors

The body of a call is the action's argument, and its reply has the result under `answer`:

```http
POST /mesh/v1/actors/shop/till/sell
Content-Type: application/json
Idempotency-Key: sale-7

{"item": "milk", "count": 2}

HTTP/1.1 200 OK

{"answer": {"cents": 250}}
```

An error is `{"error": {"code", "message", "outcome"}}`, with the [same codes](grpc.md#error-codes) as on other
endpoints. A refusal also has `reason` and `values`. Only `outcome` says whether the request may have taken effect.

| status | code | cause |
| --- | --- | --- |
| 400 | `invalid_request`, `invalid_operation` | A malformed request or operation, or the key of another action |
| 401, 403 | `forbidden` | Missing credentials; a role or policy |
| 404 | `not_found`, `unknown_actor`, `unknown_action` | No such path, node, entry, actor or action |
| 409 | `handler_error` with a `reason` | The action refused the call, or the reason is `invalid_argument` |
| 409 | `undone` | An earlier call was rejected; retry |
| 413, 415 | `invalid_request` | The body is too large, or has another content type |
| 429 | `limit_reached`, `mailbox_full` | A limit, or overload |
| 500 | `handler_error` and all others | The handler raised an exception, or a host, peer or disk failed |
| 503 | `no_host`, `draining`, `not_connected` | Retry later, or at another node |
| 504 | `timeout` | The deadline passed |

`invalid_argument` means that the body does not fit the action's parameters or its validator. If the action passes a
wrong argument on to a Python or Go actor, the status is 500.

## Retries

A call or an update with the header `Idempotency-Key` is applied once. The key is its operation id, with the [same
guarantees](../guides/errors.md#idempotent-retries); a key of more than 128 characters is hashed. Use a new key for each
action. A stateless actor and the other routes that write cannot store a key, and refuse it with status 400. The reply
to a call that an earlier attempt has applied has the header `Crdtmesh-Repeat`:

| value | `answer` is |
| --- | --- |
| `result-stored` | The result of the first attempt |
| `result-missing` | `null`, because that result exceeded 8 KiB, was displaced, or has not reached the actor's node |

## Requests
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, TypeAlias
from urllib.parse import quote

from crdtmesh.sdk.actors.schemas.json_schema import Definitions
from crdtmesh.sdk.client.cluster import ActorInfo, Explanation, Member, NodeStatus, OpenCall
from crdtmesh.sdk.client.durable_calls import KeptCall
from crdtmesh.ui import views
from crdtmesh.ui.inputs import KEY_HEADER
from crdtmesh.version import __version__

Schema: TypeAlias = dict[str, Any]

_SCHEMAS: Final = "#/components/schemas/"
_JSON: Final = "application/json"

_TEXT: Final[Schema] = {"type": "string"}
_FLAG: Final[Schema] = {"type": "boolean"}
_NUMBER: Final[Schema] = {"type": "number"}
_INTEGER: Final[Schema] = {"type": "integer"}


def _list(items: Schema) -> Schema:
    return {"type": "array", "items": items}


def _object(**properties: Schema) -> Schema:
    return {"type": "object", "properties": properties, "required": [*properties]}


def _optional(**properties: Schema) -> Schema:
    return {"type": "object", "properties": properties}


_NOTHING: Final = _optional()
_OPERATION: Final = {**_object(name=_TEXT), "properties": {"name": _TEXT, "arguments": _list({})}}
_UPDATE: Final = {
    **_object(type=_TEXT, operations=_list(_OPERATION)),
    "properties": {
        "type": {**_TEXT, "description": "a data type, such as ORSet; see /mesh/v1/types"},
        "operations": _list(_OPERATION),
        "ttl": {**_NUMBER, "description": "time to live from now, in seconds; 0 for no expiry"},
        "write": {**_TEXT, "description": "local, to(N), majority or all"},
    },
}
_UPDATES: Final = {
    **_optional(
        updates={**_list(_object(key=_TEXT, type=_TEXT, operations=_list(_OPERATION))), "maxItems": 1000},
        write=_UPDATE["properties"]["write"],
        formats={
            "type": "object",
            "additionalProperties": {"enum": ["decimal", "time", "text"]},
            "description": "the formats of the fields of the table in `parent`, by which all readers compare them",
        },
    ),
    "required": ["updates"],
}
_ENTRY: Final = {
    **_object(system=_TEXT, key=_TEXT, type=_TEXT, value={}),
    "properties": {"system": _TEXT, "key": _TEXT, "type": _TEXT, "value": {}, "expires_at": _NUMBER},
}
_CHANGE: Final = _optional(
    at_ms={**_INTEGER, "description": "when it reached this node, in milliseconds since 1970"},
    nodes={
        **_list(_TEXT),
        "description": "the node that wrote it; for a repair, all writers since; for an ended run, a replica id prefix",
    },
    is_known={**_FLAG, "description": "false: the entry is large and changes often, so there is no copy to compare"},
    before={"description": "the value before the change; missing if the entry did not exist"},
    after={"description": "the value after the change; missing if the entry was removed"},
    action={**_TEXT, "description": "the action, if the call came in at this node"},
    caller={
        **_TEXT,
        "description": "the caller's role and name, `local` for this machine, the calling actor, or `node/NAME` if "
        "that node forwarded the call",
    },
)
_REVISION: Final = {"description": "earlier states that can be restored, if the actor has the tag `crdtmesh.revisions`"}
_RATE: Final = _object(
    system=_TEXT,
    actor=_TEXT,
    action=_TEXT,
    per_second={**_NUMBER, "description": "calls per second at the hosts of this node"},
    failed_per_second=_NUMBER,
    ms={**_NUMBER, "description": "mean duration in milliseconds"},
)
_QUEUE: Final = {**_optional(system=_TEXT, actor=_TEXT, action=_TEXT, parent=_TEXT), "required": ["system", "actor"]}
_PAUSED: Final = _object(has_changed=_FLAG, unreached=_list(_TEXT), warnings=_list(_TEXT))
_JOB: Final = _object(
    id=_TEXT, phase=_TEXT, node=_TEXT, attempt=_INTEGER, traceback={**_TEXT, "description": "sent to operators only"}
)
_EVENT: Final = _object(place=_INTEGER, at_ms=_INTEGER, caller=_TEXT, action=_TEXT, name=_TEXT, value={})
_FAILURE: Final = _object(code=_TEXT, message=_TEXT, outcome={"enum": ["not_applied", "unknown"]})
_REFUSAL: Final = {
    "reason": {**_TEXT, "description": "why an action refused the call, or invalid_argument; else missing"},
    "values": {"type": "object", "description": "further details of the refusal, for programs"},
}
_ERROR: Final = _object(error={**_FAILURE, "properties": {**_FAILURE["properties"], **_REFUSAL}})

# Query parameters. Every request may also name the node to query, if there are several.
_QUERIES: Final[Mapping[str, Schema]] = {
    "node": {**_TEXT, "description": "the node to query, if there are several"},
    "key": {**_TEXT, "description": "overrides the key in the path, and accepts any key; selects a stream's records"},
    "type": {**_TEXT, "description": "the entry's data type; required if several types share the key"},
    "read": {**_TEXT, "description": "local, to(N), majority or all: how many voters are read"},
    "write": {**_TEXT, "description": "local, to(N), majority or all: how many voters must store the write"},
    "prefix": _TEXT,
    "start": {**_TEXT, "description": "begin at this key or the next one, unless `after` is given"},
    "after": {
        **_TEXT,
        "description": "resume after this: `next` of a response, or an event's id or sequence number; in a trim, "
        "remove the records from after this time",
    },
    "limit": {**_INTEGER, "minimum": 1, "maximum": 1000},
    "peer": {**_TEXT, "description": "a second node to query"},
    "digests": {**_TEXT, "description": "if present, digests of all state are computed"},
    "seconds": {**_NUMBER, "description": "how long to measure; 1 by default, at most 10", "maximum": 10},
    "timeout": {**_INTEGER, "description": "the longest wait in seconds; 10 by default", "minimum": 1},
    "parent": {**_TEXT, "description": "the template of an instance"},
    "system": _TEXT,
    "phase": {"enum": ["waiting", "running", "given up"], "description": "`given up` selects dead letters"},
    "kind": {**_TEXT, "description": "call, job, message, schedule, timer or event"},
    "actor": {**_TEXT, "description": "SYSTEM/NAME of a declared actor or a template, or else of instances"},
    "action": _TEXT,
    "offset": {**_INTEGER, "minimum": 0, "description": "the number of matching rows to skip"},
    "page_token": {**_TEXT, "description": "pages in a stable order: empty at first, then the last `next_page_token`"},
    "since": {**_TEXT, "description": "only records from this time on: ISO 8601 with a zone"},
    "until": {**_TEXT, "description": "only records from before this time"},
    "before": {**_TEXT, "description": "remove the records from before this time: ISO 8601 with a zone"},
    "all": {"enum": ["true"], "description": "remove all records"},
    "last": {**_INTEGER, "minimum": 0, "maximum": 100_000, "description": "only the last of the selected records"},
    "cursor": {**_TEXT, "description": "a batch's cursor, or `now`; the header `Last-Event-ID` overrides it"},
    "where": {**_TEXT, "description": 'conditions as JSON, which must all hold: `[["price", ">", 10]]`'},
    "order": {**_TEXT, "description": "a field, with `-` for descending; may be repeated"},
    "count": {"enum": ["true"], "description": "return the number of rows instead of the rows"},
    "entry_system": _TEXT,
    "entry_key": {**_TEXT, "description": "a key of `entry_system` that is watched on its own, as `entry` events"},
    "batch": {**_TEXT, "description": "if present, queued events are sent as one message: [[name, content], ...]"},
}
_HEADERS: Final[Mapping[str, Schema]] = {
    KEY_HEADER: {**_TEXT, "description": "a header: a retry with the same key is not applied again"},
    "traceparent": {**_TEXT, "description": "a header: the caller's W3C trace context"},
}


def document(actors: Iterable[ActorInfo]) -> Schema:
    """Returns the OpenAPI document, as plain values."""
    definitions = Definitions(_SCHEMAS)
    told = {"schemas": {"type": "object"}}
    actor = {"allOf": [definitions.of(ActorInfo), _optional(**told)]}
    rows = _list(_RATE), _list(definitions.of(OpenCall))
    durable_call = definitions.of(KeptCall)
    paths = {
        "": _get("The nodes that can be queried", _object(nodes=_list(_TEXT), trial=_list(_TEXT))),
        "status": _get("A node's status", definitions.of(NodeStatus), "digests"),
        "members": _get("The membership table", _object(members=_list(definitions.of(Member)))),
        "sync": _get("Waits for every member's earlier writes", _object(is_complete=_FLAG), "timeout"),
        "types": _get("Data types, with the arguments of their operations", _object(types={"type": "object"})),
        "actors": _get("Available actors", _object(actors=_list(actor)), "system"),
        "calls": _get("Rates of actions, and calls in flight", _object(actions=rows[0], under_way=rows[1]), "seconds"),
        "kept-calls": _get(
            "Jobs, durable calls, schedules and dead letters",
            _optional(
                calls=_list(durable_call),
                count=_INTEGER,
                may_change=_FLAG,
                next_page_token=_TEXT,
                incomplete_nodes=_list(_TEXT),
            )
            | {"required": ["calls", "count", "may_change"]},
            *("phase", "kind", "actor", "parent", "action", "offset", "page_token", "limit"),
        ),
        "kept-calls/retry": {
            "post": _operation(
                "Retries up to 1,000 dead letters", _object(found=_list(_FLAG)), (), _object(ids=_list(_TEXT))
            )
        },
        "kept-calls/pause": {"post": _operation("Pauses the queued work of an actor or action", _PAUSED, (), _QUEUE)},
        "kept-calls/resume": {"post": _operation("Ends a pause", _PAUSED, (), _QUEUE)},
        "jobs/{id}": _get("Where a job runs or failed", _JOB),
        "history/{system}/{key}": _get(
            "Events of the actor with this name: those after the sequence number `after`, or else the latest",
            _object(
                events=_list(_EVENT), last=_INTEGER, truncated={**_INTEGER, "description": "the last deleted event"}
            ),
            *("key", "parent", "after", "limit"),
        ),
        "kept-calls/{id}/retry": {"post": _operation("Retries a dead letter", _object(is_found=_FLAG), (), _NOTHING)},
        "kept-calls/{id}/drop": {"post": _operation("Drops a call", _object(is_found=_FLAG), (), _NOTHING)},
        "events": _events(),
        "openapi.json": _get("This document", {"type": "object"}),
        "state/{system}": {
            **_get(
                "Entries, in pages",
                _object(entries=_list(_ENTRY), next=_TEXT),
                *("prefix", "parent", "start", "after", "limit", "read"),
            ),
            "post": _operation(
                "Applies independent updates to many entries, such as the rows of the table in `parent`",
                _object(results=_list(_optional(is_changed=_FLAG, error=_FAILURE))),
                ("parent",),
                _UPDATES,
            ),
        },
        "state/{system}/{key}": {
            **_get("An entry", _ENTRY, "key", "parent", "type", "read"),
            "post": _operation(
                "Applies operations to an entry",
                _object(is_changed=_FLAG, value={}),
                ("key", "parent", KEY_HEADER),
                _UPDATE,
            ),
            "delete": _operation("Removes an entry", _object(is_found=_FLAG), ("key", "parent", "type", "write")),
        },
        **_streams(),
        **_tables(),
        "explain/{system}/{key}": _get(
            "The writers of an entry", definitions.of(Explanation), "key", "parent", "type", "peer"
        ),
        "changes/{system}/{key}": _get(
            "Recent changes of an entry; a node keeps up to 8 MiB of changes for all entries together",
            {**_object(changes=_list(_CHANGE)), "properties": {"changes": _list(_CHANGE), "revisions": _REVISION}},
            "key",
            "parent",
            "type",
            "limit",
        ),
        "actors/{system}/{actor}/{action}": {
            "post": _operation("Calls an action", _object(answer={}), ("parent", *_HEADERS), {}),
        },
    }
    for path, operations in paths.items():
        names = [part[1:-1] for part in path.split("/") if part.startswith("{")]
        if names:
            operations["parameters"] = [
                {"name": name, "in": "path", "required": True, "schema": _TEXT} for name in names
            ]
    schemas: dict[str, Schema] = {"Error": _ERROR}
    for each in actors:
        paths |= _actions(each, schemas)
    return {
        "openapi": "3.1.0",
        "info": {"title": "crdtmesh", "version": __version__},
        "paths": {f"/mesh/v1/{path}": operations for path, operations in paths.items()},
        "components": {"schemas": schemas | definitions.found},
    }


def _get(summary: str, answer: Schema, *queries: str) -> Schema:
    return {"get": _operation(summary, answer, queries)}


def _operation(summary: str, answer: Schema, queries: Iterable[str] = (), body: Schema | None = None) -> Schema:
    operation: Schema = {
        "summary": summary,
        "parameters": [_parameter(name) for name in (*queries, "node")],
        "responses": {
            "200": {"description": "done", "content": {_JSON: {"schema": answer}}},
            "default": {
                "description": "refused, or failed",
                "content": {_JSON: {"schema": {"$ref": f"{_SCHEMAS}Error"}}},
            },
        },
    }
    return operation if body is None else operation | {"requestBody": {"content": {_JSON: {"schema": body}}}}


def _parameter(name: str) -> Schema:
    if name in _HEADERS:
        return {"name": name, "in": "header", "schema": _HEADERS[name]}
    return {"name": name, "in": "query", "schema": _QUERIES[name]}


def _events() -> Schema:
    summary = "Server-sent events: each node's status, and the state of the named systems or key; 64 streams at once"
    operation = _operation(summary, {}, ("system", "entry_system", "entry_key", "after", "batch"))
    operation["responses"]["200"]["content"] = {"text/event-stream": {"schema": _TEXT}}
    return {"get": operation}


def _streams() -> dict[str, Schema]:
    record = _object(at=_TEXT, key=_TEXT, value={}, node=_TEXT, id=_TEXT)
    retention = {**_NUMBER, "description": "for how many seconds the records stay; forever if missing"}
    append = _optional(records=_list({**record, "required": ["value"]}), retention=retention, write=_QUERIES["write"])
    page = _object(records=_list(record), next_page_token=_TEXT)
    summary = "Server-sent events, each a batch of a stream: `records`, `missing` and `cursor`"
    follow = _operation(summary, {}, (), _optional(cursor=_TEXT))
    resumed = _operation("The same events for `EventSource`, each with its cursor as its id", {}, ("cursor",))
    for operation in (follow, resumed):
        operation["responses"]["200"]["content"] = {"text/event-stream": {"schema": _TEXT}}
    summary = "Removes a stream's records from `before` or `after` a time, or `all`"
    trim = _operation(summary, _object(removed=_INTEGER), ("before", "after", "all", "write"))
    streams = _object(streams=_list(_object(name=_TEXT, records=_INTEGER, bytes=_INTEGER)))
    return {
        "streams/{system}": _get("The streams that have records, with their sizes", streams),
        "streams/{system}/{name}": {
            **_get("A stream's records by time, in pages", page, "key", "since", "until", "last", "page_token"),
            "post": _operation("Appends records to a stream", _object(is_appended=_FLAG), (KEY_HEADER,), append),
            "delete": trim,
        },
        "streams/{system}/{name}/follow": {"post": follow, "get": resumed},
    }


def _tables() -> dict[str, Schema]:
    queries = ("where", "order", "limit", "offset", "count", "read")
    page = _optional(rows=_list({"type": "object"}), next_page_token=_TEXT, count=_INTEGER)
    select = _operation("The rows of a table that meet conditions, in pages", page, (*queries, "page_token", "key"))
    select["parameters"][-2]["schema"] = {**_TEXT, "description": "read this row, or `{}`, instead; may be repeated"}
    summary = "Server-sent events, each the whole result of a query, with its version as its id"
    follow = _operation(summary, {}, queries)
    follow["responses"]["200"]["content"] = {"text/event-stream": {"schema": _TEXT}}
    for operation in (select, follow):
        operation["parameters"][queries.index("limit")]["schema"] = {**_INTEGER, "minimum": 0}
    tables = _object(tables=_list(_object(name=_TEXT, rows=_INTEGER, key_field=_TEXT, formats={"type": "object"})))
    return {
        "tables/{system}": _get("The tables that have rows, with their sizes", tables),
        "tables/{system}/{name}": {"get": select},
        "tables/{system}/{name}/follow": {"get": follow},
    }


def _actions(actor: ActorInfo, schemas: dict[str, Schema]) -> dict[str, Schema]:
    """A path for each action that has a schema; the schema's definitions are added to `schemas`."""
    paths = {}
    for action, told in views.actor(actor)["schemas"].items():
        names = [quote(name, safe="") for name in (actor.system, actor.name, action)]

        def placed(schema: Any, prefix: str = ".".join(names).replace("%", "-")) -> Schema:
            own = dict(schema or {"type": "null"})
            for name, defined in own.pop("$defs", {}).items():
                schemas[f"{prefix}.{name}"] = _moved(defined, prefix)
            moved: Schema = _moved(own, prefix)
            return moved

        summary = told["summary"] or f"Calls {action} of {actor.name}"
        operation = _operation(summary, _object(answer=placed(told["answer"])), _HEADERS, placed(told["argument"]))
        paths[f"actors/{'/'.join(names)}"] = {"post": operation}
    return paths


def _moved(schema: Any, prefix: str) -> Any:
    """Returns a schema whose `$defs` references point to the document's components, under names with this prefix."""
    if isinstance(schema, list):
        return [_moved(each, prefix) for each in schema]
    if not isinstance(schema, dict):
        return schema
    return {
        name: f"{_SCHEMAS}{prefix}.{value.removeprefix('#/$defs/')}"
        if name == "$ref" and isinstance(value, str)
        else _moved(value, prefix)
        for name, value in schema.items()
    }

# ruff: noqa: E501 - a paragraph is one line
"""The page on the details of contracts: instance names, retries, the setting `strict_contracts`, and classes."""

from typing import Final

_TEXT: Final = """
This page completes the guide to [your own gRPC and HTTP API](../guides/contracts.md). A node logs each warning on this page once for each method.

## Instance names

A request to a template names its instance in a field with the option `actor_id`. The first rule that applies chooses the field, for all protocols:

1. The first such field of the request itself. If it is empty, the request is refused.
2. The nested field that the method's `google.api.http` paths capture, such as `{note.name}`, if they capture only one.
3. The only nested field outside lists and maps. A recursive type is searched once.

If no rule applies, or the nested field is empty, the request names no instance. It then goes to one shared actor that has the template's name, and the node logs `contract.no_instance`. With `strict_contracts`, the request is refused. Move such a method, for example one that lists instances, to the service of a stateless actor.

A nested number is empty if it is not set. Protobuf cannot tell an omitted plain number from 0, so 0 names an instance only if the field is `optional` or is captured by an HTTP path.

## Retries

The header or metadata `crdtmesh.operation` is the call's [operation id](../guides/errors.md#idempotent-retries), in all protocols. With `strict_contracts`, so is `Idempotency-Key`; if a request has both, `crdtmesh.operation` is used. Both stay in `ctx.headers`.

- The response to a retry has the header `crdtmesh-repeat`. With the value `result-stored`, it is the first response. With `result-missing`, that response was too large to be stored, and the message is empty.
- An id of more than 128 characters is hashed. Quotes around an `Idempotency-Key` are removed.
- Only a unary method of an actor with state can use an id. Elsewhere a retry runs again, and the node logs `contract.operation_ignored`.
- A raised `StatusError` stores no id, so a retry runs again. A returned one is committed, and a retry gets it too.

## Strict contracts

The setting `strict_contracts` is off by default, because it changes what existing clients get. Give it the same value on all nodes. While it is off, the node logs `contract.not_strict` when a call meets one of these differences, or `contract.no_instance` for the third.

| Case | Off | On |
|---|---|---|
| An action returns a dict, a dataclass or another message | A REST path sends its JSON unchanged, even with fields that the contract lacks. The first response with such fields logs them as `undeclared`, even if another difference has been logged before. | It is converted to the declared message, as for Connect and gRPC, and `response_body` applies. If it does not fit, the call fails with the outcome `unknown`. |
| `Idempotency-Key` | It is only passed on in `ctx.headers`. | It is an operation id. |
| A request to a template names no instance | It goes to a shared actor. | `INVALID_ARGUMENT` |
| A JSON request has an unknown enum name | The value is dropped. | `INVALID_ARGUMENT`. Unknown fields and enum numbers are still accepted. |
| An HTTP `GET` or `HEAD` of a new instance changes no state and requests no further call | The instance is stored. | Nothing is stored, not even the changes of `init` or an operation id. This applies once all nodes run version 0.6.0. |

## Matching paths

If several paths match a request, the path with more literal text wins. If `**` matches no segment, the slash before it does not count, so `/v1/files` wins over `/v1/files/{path=**}`.

## Generated classes

`crdtmesh classes` finds imports as a node does, and writes a module for each file. It skips Spawn's files, and those below `google/api`, `google/longrunning`, `google/protobuf`, `google/rpc` and `google/type`, whose classes come with `protobuf` and `googleapis-common-protos`.

The modules do not import Spawn's options, so a client can use them without crdtmesh. Only a file that uses one of Spawn's types in a field or method imports that type from the SDK.
"""


def contracts() -> str:
    """Returns the text of the page."""
    return _TEXT

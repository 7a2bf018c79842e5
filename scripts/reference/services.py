"""Generates the reference of gRPC services and error codes from the comments in the `.proto` files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from crdtmesh.edge.grpc_api.calls.errors import STATUS
from crdtmesh.runtime.errors import ErrorCode
from reference.markdown import ROOT, doc_of, table

PROTO: Final = ROOT / "proto" / "crdtmesh" / "v1"

_COMMENT: Final = re.compile(r"^\s*// ?(?P<text>.*)$")
_RPC: Final = re.compile(r"^\s*rpc (?P<name>\w+)\((?P<request>[^)]+)\) returns \((?P<response>[^)]+)\);")


def services() -> str:
    """Returns the page of the gRPC services, their methods and the error codes."""
    parts = []
    for path in sorted(PROTO.glob("*.proto")):
        text = path.read_text()
        for service in re.finditer(r"^service (?P<name>\w+) \{\n(?P<body>.*?)^\}", text, re.MULTILINE | re.DOTALL):
            rows = [
                (f"`{rpc['name']}`", f"`{rpc['request']}`", f"`{rpc['response']}`", comment)
                for comment, rpc in _commented(service["body"], _RPC)
            ]
            parts.append(f"## `crdtmesh.v1.{service['name']}` ({path.relative_to(ROOT).as_posix()})\n")
            parts.append(table(("method", "request", "response", "description"), rows))
    parts.append("## Error codes\n")
    parts.append(
        "A unary call that fails ends with the gRPC status below. The trailer `crdtmesh-error` has the code,\n"
        "and `crdtmesh-outcome` has the outcome: `not_applied` or `unknown`. A failed `Invoke` ends with the\n"
        "status `OK` and the same trailers.\n"
    )
    codes_doc = doc_of("crdtmesh/runtime/errors.py")
    told = re.findall(r"^\| (\w+) \| ([^|]+) \| (.+) \|$", codes_doc, re.MULTILINE)
    codes = {code: (outcome, when) for code, outcome, when in told}
    rows = (
        (f"`{code.name.lower()}`", codes[code.name.lower()][0], f"`{STATUS[code].name}`", codes[code.name.lower()][1])
        for code in ErrorCode
    )
    parts.append(table(("code", "outcome", "gRPC status", "when"), rows))
    # the text that follows the table, which lists its exceptions
    parts.append(codes_doc.rpartition("|\n")[2].strip() + "\n")
    return "\n".join(parts)


def _commented(body: str, pattern: re.Pattern[str]) -> Iterator[tuple[str, re.Match[str]]]:
    """Yields the comment above each line that matches `pattern`, together with the match."""
    comment: list[str] = []
    for line in body.splitlines():
        if found := _COMMENT.match(line):
            comment.append(found["text"])
            continue
        if found := pattern.match(line):
            yield " ".join(comment), found
        comment = []

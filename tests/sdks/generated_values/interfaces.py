"""One node with each way to reach it, and the conversions between drawn rows and their JSON."""

import contextlib
import datetime as dt
import http.client
import io
import json
import subprocess
import sys
from dataclasses import dataclass
from decimal import Decimal
from unittest import mock

import pydantic

from crdtmesh.cli.state import mirror, sql, stream, table
from crdtmesh.sdk.sync import Client

FORMATS = {"price": "decimal", "at": "time"}

_COMMANDS = {"mirror": mirror.command, "sql": sql.command, "stream": stream.command, "table": table.command}


@dataclass
class Detail:
    tip: Decimal
    tags: list[str]


@dataclass
class Sale:
    id: int
    price: Decimal | None
    at: dt.datetime | None
    count: int
    weight: float
    label: str | None
    done: bool
    detail: Detail | None


class LaterSale(pydantic.BaseModel):
    id: int
    amount: Decimal | None = None
    at: dt.datetime | None
    count: int
    weight: float
    label: str | None
    done: bool
    detail: Detail | None
    stock: int = 0


class Refusal(Exception):
    """A command, a program or the HTTP API has reported an error."""


def as_json(value):
    """Returns a drawn value with its decimals and times as text."""
    return json.loads(json.dumps(value, default=lambda each: str(each) if type(each) is Decimal else each.isoformat()))


def later_names(row):
    return {"amount" if name == "price" else name: value for name, value in row.items()}


def as_drawn(row):
    """Converts what any reader has returned to a drawn row. Only decimals, times and names are converted."""
    fields = {"price" if name == "amount" else name: value for name, value in _fields(row).items()}
    if fields.get("price") is not None:
        fields["price"] = Decimal(str(fields["price"]))
    if isinstance(fields.get("at"), str):
        fields["at"] = dt.datetime.fromisoformat(fields["at"])
    if fields.get("detail") is not None:
        detail = _fields(json.loads(text) if isinstance(text := fields["detail"], str) else text)
        fields["detail"] = {"tip": Decimal(str(detail["tip"])), "tags": list(detail["tags"])}
    return fields


def _fields(value):
    return value if isinstance(value, dict) else vars(value)


class Interfaces(contextlib.ExitStack):
    """A client, the commands, the HTTP API, and one program each in Go and TypeScript."""

    def __init__(self, node, programs, folder):
        super().__init__()
        self.folder = folder
        self._node = node
        self.client = self.enter_context(Client(node.grpc, timeout=60))
        self._programs = {}
        for name, command in programs.items():
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
            self._programs[name] = self.enter_context(subprocess.Popen([*command, node.grpc], **pipes))
            self.callback(self._programs[name].kill)

    def table(self, system, name, *, is_later):
        options = {"of": LaterSale, "stored_as": {"amount": "price"}} if is_later else {"of": Sale}
        return self.client.table(system, name, **options)

    def program(self, language, **request):
        """Sends a request to main.go or main.js, and returns its rows."""
        process = self._programs[language]
        print(json.dumps(as_json(request)), file=process.stdin, flush=True)
        response = json.loads(process.stdout.readline())
        if response.get("error"):
            raise Refusal(response["error"])
        return response["rows"] or []

    def http(self, path, body=None):
        with contextlib.closing(http.client.HTTPConnection(self._node.http, timeout=60)) as connection:
            text = None if body is None else json.dumps(as_json(body))
            connection.request(
                "POST" if text else "GET", f"/mesh/v1/{path}", text, {"Content-Type": "application/json"}
            )
            response = json.load(connection.getresponse())
        if errors := [each["error"] for each in (response, *response.get("results", ())) if "error" in each]:
            raise Refusal(errors[0])
        return response

    def command(self, name, *arguments, given=""):
        """Runs a command in this process, which takes a fraction of the time of a fork. Returns its output."""
        texts = (given, "", "")
        stdin, out, err = (io.TextIOWrapper(io.BytesIO(each.encode()), "utf-8", newline="") for each in texts)
        options = ["--endpoint", self._node.grpc, "--timeout", "60"]
        with mock.patch.multiple(sys, stdin=stdin, stdout=out, stderr=err):
            try:
                _COMMANDS[name].main([*map(str, arguments), *options], standalone_mode=False)
            except SystemExit:
                err.seek(0)
                raise Refusal(err.read()) from None
        out.seek(0)
        return out.read()

    def load(self, system, name, text, suffix, *options):
        """Imports a file."""
        (file := self.folder / f"rows.{suffix}").write_bytes(text.encode())
        self.command("table", "import", f"{system}/{name}", file, "--if-exists", "keep", *options)

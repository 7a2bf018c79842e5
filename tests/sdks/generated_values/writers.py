"""Writes drawn rows to a table, and to a stream, as a user of each writer would."""

import csv
import io
import json

from crdtmesh.sdk import Record
from tests.sdks.generated_values.interfaces import FORMATS, Detail, LaterSale, Sale, as_json, later_names

FORMAT_OPTIONS = [f"--type={name}={kind}" for name, kind in FORMATS.items()]
# A CSV file cannot show the types of these. Those of `id`, `weight` and `done` are left to the import.
CSV_OPTIONS = [*FORMAT_OPTIONS, "--type=label=text", "--type=detail=json", "--type=count=int"]


def insert(at, system, name, writer, rows, *, is_later):
    match writer:
        case "class":
            objects = [LaterSale(**later_names(row)) if is_later else _sale(row) for row in rows]
            at.table(system, name, is_later=is_later).insert_many(objects)
        case "dict":
            for row in rows:
                at.client.table(system, name).insert(row)
        case "go" | "typescript":
            named = [*map(later_names, rows)] if is_later else rows
            at.program(writer, action="insert", system=system, name=name, later=is_later, rows=named)
        case "http":
            updates = [http_update(row["id"], "insert", row) for row in rows]
            at.http(f"state/{system}?parent={name}", {"updates": updates, "formats": FORMATS})
        case "csv":
            at.load(system, name, _csv(rows), "csv", *CSV_OPTIONS)
        case "jsonl":
            at.load(system, name, _lines(rows), "jsonl", *FORMAT_OPTIONS)
        case "json":
            at.load(system, name, json.dumps(as_json(rows), indent=2), "json", *FORMAT_OPTIONS)


def append(at, system, name, writer, rows):
    match writer:
        case "class":
            at.client.stream(system, name, of=Sale).append_many([Record(_sale(row)) for row in rows])
        case "dict":
            at.client.stream(system, name).append_many([Record(as_json(row)) for row in rows])
        case "go" | "typescript":
            at.program(writer, action="append", system=system, name=name, rows=rows)
        case "http":
            at.http(f"streams/{system}/{name}", {"records": [{"value": row} for row in rows]})
        case _:  # a stream has one format of files
            at.command("stream", "append", f"{system}/{name}", "-", given=_lines(rows))


def http_update(key, operation, fields):
    return {"key": str(key), "type": "Row", "operations": [{"name": operation, "arguments": [fields]}]}


def _sale(row):
    return Sale(**row | {"detail": row["detail"] and Detail(**row["detail"])})


def _lines(rows):
    return "".join(f"{json.dumps(row)}\n" for row in as_json(rows))


def _csv(rows):
    """Null is an empty cell, and empty text is in quotes. An apostrophe before a sign needs a second one."""
    text = io.StringIO()
    writer = csv.DictWriter(text, list(rows[0]), quoting=csv.QUOTE_NOTNULL)
    writer.writeheader()
    for row in as_json(rows):
        label = row["label"] and row["label"].replace("'=", "''=")
        writer.writerow(row | {"label": label, "detail": row["detail"] and json.dumps(row["detail"])})
    return text.getvalue()

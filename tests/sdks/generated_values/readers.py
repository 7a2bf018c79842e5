"""Reads, filters and sorts the rows of a case by each reader, and compares them with Python's own answer."""

import contextlib
import datetime as dt
import json
import sqlite3
from decimal import Decimal
from urllib.parse import urlencode

import pytest

from crdtmesh.sdk import Operation, Record
from crdtmesh.wire.payloads import UnreadableAnswer
from tests.sdks.generated_values import writers
from tests.sdks.generated_values.drawing import as_in_csv
from tests.sdks.generated_values.interfaces import LaterSale, Refusal, Sale, as_drawn, later_names

SQL_REFUSALS = (Refusal, sqlite3.OperationalError)


def same(expected, found, *context):
    if expected != found:
        pairs = [pair for pair in zip(expected, found, strict=False) if pair[0] != pair[1]]
        one, other = pairs[0] if len(expected) == len(found) else (expected, found)
        if isinstance(one, dict):
            one, other = ({k: v for k, v in a.items() if b.get(k, ...) != v} for a, b in ((one, other), (other, one)))
        raise AssertionError(f"expected {one!r}, found {other!r}", *context)


def by_id(rows):
    return sorted(map(as_drawn, rows), key=lambda row: row["id"])


class Readers:
    """The readers of one case. Each method in `NAMES` raises if its reader is wrong."""

    NAMES = (
        *("python_class", "python_dict", "go", "typescript", "http", "live_copy", "live_copy_with_class", "sql"),
        *("mirror", "jsonl_export", "csv_export", "stream", "stream_export", "renamed_field", "untyped", "typo"),
    )

    def __init__(self, at, case):
        self._at, self._case = at, case
        # A few cases share a system, as the tables of an application do.
        self._system, self._name = f"s{case.seed // 20}", f"t{case.seed}_"
        self._path = f"{self._system}/{self._name}"

    def write(self):
        case = self._case
        for is_second, (writer, rows) in enumerate(case.parts):
            writers.insert(self._at, self._system, self._name, writer, rows, is_later=case.is_evolved and is_second > 0)
        writers.append(self._at, self._system, f"r{self._name}", *case.parts[0])

    def python_class(self):
        table = self._at.table(self._system, self._name, is_later=self._case.is_evolved)
        self._check_handle(lambda equal: table.where(**equal), is_later=self._case.is_evolved)

    def python_dict(self):
        self._check_handle(lambda equal: self._at.client.table(self._system, self._name).where(**equal), is_later=False)
        table = self._at.client.table(self._system, self._name)
        self._check_selections(lambda condition, order: table.select(condition, order=order))
        same(len(self._case.rows), table.count())

    def go(self):
        self._check_program("go")

    def typescript(self):
        self._check_program("typescript")

    def http(self):
        entries = self._at.http(f"state/{self._system}?parent={self._name}")["entries"]
        same(self._case.rows, by_id(entry["value"] for entry in entries))
        self._check_selections(self._selected_over_http)

    def _selected_over_http(self, condition, order):
        where = json.dumps([condition], default=str)
        return self._at.http(f"tables/{self._path}?{urlencode({'where': where, 'order': order}, doseq=True)}")["rows"]

    def _check_selections(self, select):
        for query in (each for each in self._case.queries if each.field != "tip"):
            order = ["-" * query.is_descending + query.order, "id"]
            found = select((query.field, query.operator, query.operand), order)
            same([row["id"] for row in query.matching(self._case.rows)], [row["id"] for row in found], query)

    def live_copy(self):
        with self._at.client.live(self._system, parent=self._name) as copy:
            same(self._with_stock(0) if self._has_default else self._case.rows, by_id(copy.values()))
            self._check_parameters(copy, self._in_sql)

    def live_copy_with_class(self):
        rows = self._with_stock(0)
        with self._at.table(self._system, self._name, is_later=self._case.is_evolved).live() as copy:
            same(rows, by_id(copy.values()))
            self._check_parameters(copy, rows, has_class=True)

    def sql(self):
        def run(text):
            return json.loads(self._at.command("sql", f"{self._system}/", text, "--format", "json"))["rows"]

        query = self._case.queries[0]
        self._check_query(query, self._in_sql, lambda: run(self._text(query, _literal(query.operand))))

    def mirror(self):
        (file := self._at.folder / "mirror.sqlite").unlink(missing_ok=True)
        self._at.command("mirror", self._path, file)
        with contextlib.closing(sqlite3.connect(file)) as database:
            database.row_factory = sqlite3.Row
            for query in self._case.queries:
                if query.field != "tip" or self._declares_tip:  # a file cannot refuse a query
                    is_time = isinstance(query.operand, dt.datetime)  # it has times in UTC
                    text = self._text(query, _literal(query.operand.astimezone(dt.UTC) if is_time else query.operand))
                    self._check_query(query, self._in_sql, lambda text=text: map(dict, database.execute(text)))

    def jsonl_export(self):
        self._at.load(
            self._system,
            f"j{self._name}",
            self._at.command("table", "export", self._path),
            "jsonl",
            *writers.FORMAT_OPTIONS,
        )
        same(self._case.rows, by_id(self._at.client.table(self._system, f"j{self._name}").where()))

    def csv_export(self):
        text = self._at.command("sql", f"{self._system}/", f"select * from {self._name}", "--format", "csv")
        if self._case.overwrites_copy:  # its rows and formats give the columns their types
            self._at.load(self._system, name := f"j{self._name}", text, "csv", "--if-exists", "overwrite")
        else:
            self._at.load(self._system, name := f"c{self._name}", text, "csv", *writers.CSV_OPTIONS)
        expected = self._in_sql if self._case.overwrites_copy else as_in_csv(self._in_sql)
        same(expected, by_id(self._at.client.table(self._system, name).where()))

    def stream(self):
        at, system, name = self._at, self._system, f"r{self._name}"
        for reader, values in {
            "class": [record.value for record in at.client.stream(system, name, of=Sale).read()],
            "dict": [record.value for record in at.client.stream(system, name).read()],
            "go": at.program("go", action="read", system=system, name=name),
            "typescript": at.program("typescript", action="read", system=system, name=name),
            "http": [record["value"] for record in at.http(f"streams/{system}/{name}")["records"]],
        }.items():
            same(self._case.parts[0][1], [*map(as_drawn, values)], reader)

    def stream_export(self):
        same(self._case.parts[0][1], [*map(as_drawn, self._copied_stream(f"r{self._name}"))])

    def renamed_field(self):
        """A class that does not say how a field was stored is refused, instead of reading its default."""
        if not self._case.is_evolved:
            return
        client, system, key = self._at.client, self._system, self._case.rows[0]["id"]
        with pytest.raises(UnreadableAnswer):
            client.table(system, self._name, of=LaterSale).get(key)
        with client.live(system, parent=self._name, of=LaterSale) as copy, pytest.raises(UnreadableAnswer):
            copy.get(str(key))
        with pytest.raises(UnreadableAnswer):
            next(iter(client.stream(system, f"r{self._name}", of=LaterSale).read()))
        with pytest.raises(Refusal, match="price"):
            self._at.program("go", action="read", system=system, name=f"r{self._name}", later=True)

    def untyped(self):
        if not (values := self._case.untyped):
            return
        at, system, name = self._at, self._system, f"u{self._name}"
        for key, value in enumerate(values):  # a handle refuses infinities, because it writes what JSON has
            at.client.state.update(
                system, str(key), "Row", Operation("insert", ({"id": key, "x": value},)), parent=name
            )
        at.load(system, f"j{name}", at.command("table", "export", f"{system}/{name}"), "jsonl")
        same([*map(repr, values)], [repr(row["x"]) for row in at.client.table(system, f"j{name}").where()], "table")
        (stream := at.client.stream(system, f"r{name}")).append_many(map(Record, values))
        same([repr(record.value) for record in stream.read()], [*map(repr, self._copied_stream(f"r{name}"))], "stream")

    def typo(self):
        """Changes a row, so it runs last."""
        if not self._case.has_typo:
            return
        key = self._case.rows[-1]["id"]
        update = writers.http_update(key, "update", {"price": "12.5O"})
        self._at.http(f"state/{self._system}?parent={self._name}", {"updates": [update]})
        query = self._case.queries[0]
        use = f"max(price) from {self._name}" if query.is_descending else f"id from {self._name} where price > 10"
        with pytest.raises(Refusal, match=f"'12.5O' in the row '{key}'"):
            self._at.command("sql", f"{self._system}/", f"select {use}")

    def _check_program(self, language):
        request = {"action": "where", "system": self._system, "name": self._name, "later": self._case.is_evolved}
        self._check_handle(lambda equal: self._at.program(language, **request, equal=equal), is_later=request["later"])

    def _check_handle(self, where, *, is_later):
        rows = self._with_stock(0) if is_later else self._case.rows
        same(rows, by_id(where({})))
        for field, value in self._case.equalities:
            equal = later_names({field: value}) if is_later else {field: value}
            same([row["id"] for row in rows if row[field] == value], [row["id"] for row in by_id(where(equal))], equal)

    def _check_parameters(self, copy, rows, *, has_class=False):
        for query in self._case.queries:
            # A Decimal as a parameter would itself say that the text is a number.
            operand = float(query.operand) if query.field == "tip" else query.operand
            run = lambda query=query, operand=operand: copy.sql(self._text(query, "?"), operand)  # noqa: E731
            self._check_query(query, rows, run, has_class=has_class)
        for field in ("price", "at"):
            (found,) = copy.sql(f"select max({field}) as {field} from {self._name}")
            same([max(row[field] for row in rows if row[field] is not None)], [as_drawn(found)[field]], "max")

    def _check_query(self, query, rows, run, *, has_class=False):
        is_undeclared = query.field == "tip" and not (has_class or self._declares_tip)
        if is_undeclared and any(row["detail"] for row in rows):
            with pytest.raises(SQL_REFUSALS, match="has text, but is compared with a number"):
                run()
        else:
            expected, found = query.matching(rows), [*map(as_drawn, run())]
            same([row["id"] for row in expected], [row["id"] for row in found], query)
            same(expected, found, query)

    def _text(self, query, operand):
        field = "detail ->> 'tip'" if query.field == "tip" else query.field
        order = f"{query.order} {'desc' if query.is_descending else 'asc'}, id"
        return f"select * from {self._name} where {field} {query.operator} {operand} order by {order}"

    def _copied_stream(self, name):
        text = self._at.command("stream", "read", f"{self._system}/{name}", "--format", "jsonl")
        self._at.command("stream", "append", f"{self._system}/j{name}", "-", "--records", given=text)
        return [record.value for record in self._at.client.stream(self._system, f"j{name}").read()]

    def _with_stock(self, default):
        return [{"stock": default} | row for row in self._case.rows] if self._case.is_evolved else self._case.rows

    @property
    def _has_default(self):
        """Go has no defaults to declare."""
        return self._case.is_evolved and self._case.parts[1][0] != "go"

    @property
    def _in_sql(self):
        return self._with_stock(0 if self._has_default else None)

    @property
    def _declares_tip(self):
        """Only a writer that has decimals itself can declare a nested one."""
        parts = self._case.parts
        return any(
            name == "class" or (name in ("dict", "go") and any(r["detail"] for r in rows)) for name, rows in parts
        )


def _literal(value):
    if isinstance(value, int | float | Decimal):
        return str(value)
    text = value if isinstance(value, str) else value.isoformat()
    return "'" + text.replace("'", "''") + "'"

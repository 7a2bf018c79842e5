"""Draws the rows of a seed, their writers, and queries whose right answers come from Python's own comparisons."""

import datetime as dt
import operator
import random
from dataclasses import dataclass
from decimal import Decimal

WRITERS = ("class", "dict", "go", "typescript", "http", "csv", "jsonl", "json")
# These have a later class, in which `price` is named `amount`, and which has gained `stock`.
LATER_WRITERS = ("class", "go", "typescript")

OPERATORS = {"<": operator.lt, "<=": operator.le, "=": operator.eq, ">": operator.gt, ">=": operator.ge}

_ZONES = [dt.timezone(dt.timedelta(minutes=minutes)) for minutes in (0, 0, 60, -480, 540, 345)]
_LABELS = (
    *("007", "7", "1.10", "1.1", "1e5", "-3", "+49 30 123", "=1+1", "@home", "- item\n- item", "'=quoted", "'", "a;=b"),
    *("", " ", " padded ", "true", "null", "NA", "2030-01-31", "a,b", 'say "hi"', "a\r\nb", "é", "e\u0301", "😀", "{}"),
)
_COUNTS = (0, 1, -1, 10, 9, 2**31, 2**53, 2**53 + 1, -(2**53) - 1, 2**63 - 1, -(2**63))
_WEIGHTS = (0.0, 5.0, 0.1, 1 / 3, -2.5, 7e-05, 1e21, 123456789.125, 0.1 + 0.2)
# Values that JSON lacks, and objects that look like their tags.
_UNTYPED = (b"", b"\x00\xff", float("inf"), float("-inf"), {"$bytes": "AA=="}, {"$float": "x"}, [b"a", None], 2.0, "00")


@dataclass(frozen=True)
class Query:
    """A condition and an order. The field `tip` is within `detail`."""

    field: str
    operator: str
    operand: object
    order: str
    is_descending: bool

    def matching(self, rows):
        """Returns the rows of the right answer. Null is in no range, and sorts first."""
        values = [(row, (row["detail"] or {}).get("tip") if self.field == "tip" else row[self.field]) for row in rows]
        found = [row for row, value in values if value is not None and OPERATORS[self.operator](value, self.operand)]
        return sorted(found, key=lambda row: (row[self.order] is not None, row[self.order]), reverse=self.is_descending)


@dataclass(frozen=True)
class Case:
    """What one seed does.

    Attributes:
        parts: each writer with its rows. With `is_evolved`, the second has the later class, and so have the readers.
        equalities: a field and a value for `where`, which may be spelled differently from the stored one.
        untyped: values for dicts, which only Python and the files can write.
        has_typo: at the end, one price becomes text that is no decimal.
        overwrites_copy: the CSV export is imported over equal rows, instead of into a new table.
    """

    seed: int
    parts: list[tuple[str, list[dict]]]
    is_evolved: bool
    queries: list[Query]
    equalities: list[tuple[str, object]]
    untyped: list
    has_typo: bool
    overwrites_copy: bool

    @property
    def rows(self):
        return [row for _, rows in self.parts for row in rows]


def draw(seed):
    chance = random.Random(seed)
    is_evolved = chance.random() < 0.4
    rows = [_row(chance, number) for number in sorted(chance.sample(range(1, 30), chance.randint(4, 9)))]
    rows[0] |= {"price": _decimal(chance), "at": _time(chance), "label": chance.choice(_LABELS)}
    rows[1]["price"] = _respelled(chance, rows[0]["price"])
    rows[2]["at"] = _respelled(chance, rows[0]["at"])
    split = chance.randint(3, len(rows) - 1)
    if is_evolved:
        for row in rows[split:]:
            row["stock"] = chance.randint(1, 9)
    second = chance.choice(LATER_WRITERS if is_evolved else WRITERS)
    parts = [(WRITERS[seed % len(WRITERS)], rows[:split]), (second, rows[split:])]
    parts = [(writer, as_in_csv(part) if writer == "csv" else part) for writer, part in parts]
    rows = [row for _, part in parts for row in part]
    fields = ("price", "at", "count", "weight", "label")

    def operand(field):
        return _respelled(chance, chance.choice([row[field] for row in rows if row[field] is not None]))

    def query(field, value, operators):
        return Query(field, chance.choice(operators), value, chance.choice(fields), chance.random() < 0.5)

    queries = [query(field, operand(field), [*OPERATORS]) for field in fields]
    queries.append(query("tip", _decimal(chance), ["<", ">"]))
    chance.shuffle(queries)
    equalities = [(field, operand(field)) for field in ("price", "at", chance.choice(fields[2:]))]
    untyped = chance.sample(_UNTYPED, 4) if chance.random() < 0.15 else []
    return Case(seed, parts, is_evolved, queries, equalities, untyped, chance.random() < 0.15, chance.random() < 0.5)


def as_in_csv(rows):
    """CSV has no null. In a column of text, an empty cell is null only if the file writes empty text as `""`."""
    return rows if any(row["label"] == "" for row in rows) else [row | {"label": row["label"] or ""} for row in rows]


def _row(chance, number):
    def optional(value):
        return None if chance.random() < 0.15 else value

    return {
        "id": number,
        "price": optional(_decimal(chance)),
        "at": optional(_time(chance)),
        "count": chance.choice(_COUNTS),
        "weight": chance.choice(_WEIGHTS),
        "label": optional(chance.choice(_LABELS)),
        "done": chance.random() < 0.5,
        "detail": optional({"tip": _decimal(chance), "tags": chance.sample(_LABELS, chance.randint(0, 2))}),
    }


def _decimal(chance):
    """Has at most 15 digits, because a mirror has floats."""
    bound = 10 ** chance.choice((1, 2, 3, 5, 14))
    return Decimal(chance.randrange(-bound // 3, bound)).scaleb(chance.choice((0, -1, -2, -2, -2, -4, -9, 2)))


def _time(chance):
    """Times are close, so that their zones decide their order."""
    time = dt.datetime(2030, 1, 31, tzinfo=dt.UTC) + dt.timedelta(hours=chance.randint(-12, 12))
    return time.replace(microsecond=chance.choice((0, 0, 500_000, 120, 999_999))).astimezone(chance.choice(_ZONES))


def _respelled(chance, value):
    if isinstance(value, dt.datetime):
        return value.astimezone(chance.choice(_ZONES))
    return chance.choice((value, value.normalize(), value * Decimal("1.0"))) if isinstance(value, Decimal) else value

"""What `test_queries` shares with other tests."""

import contextlib
import datetime as dt
import sqlite3
from dataclasses import dataclass
from decimal import Decimal

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk.sql.sql_tables import SqlTables
from crdtmesh.sdk.stored_states.state_reader import StateReader


@dataclass
class Line:
    sku: str
    price: Decimal


@dataclass
class Bill:
    code: str
    stock: int
    total: Decimal
    at: dt.datetime
    line: Line
    taxes: dict[str, Decimal | int]
    label: Decimal | str


BILL = {
    "code": "007",
    "stock": 2,
    "total": "-9.50",
    "at": "2030-01-01T18:00:00-08:00",
    "line": {"sku": "12", "price": "10.00"},
    "taxes": {"vat": "1.10", "city": 2},
    "label": "1.0",
}


@contextlib.contextmanager
def bills(*changes, **options):
    with contextlib.closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        tables = SqlTables(database, **options)
        tables.declare("bill", (), StateReader(Bill, "Bill").format, ["basket"])
        for number, change in enumerate([{}, *changes]):
            tables.put((entry_key(str(number), "bill"), "LWWRegister"), BILL | change)
        yield tables

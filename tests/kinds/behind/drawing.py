"""Draws the cases of `twins`: a history of entries, rows or a stream, and then one operation. It runs nothing."""

import random
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from crdtmesh.crdts import Operation
from crdtmesh.sdk import Record

LEVELS = ("local", "local", "to(2)", "majority", "all")

_LONG_AGO = datetime(2001, 1, 1, tzinfo=UTC)
_ROW_KEYS = ("a", "b", "c")
# More rows than a node fetches singly.
_BULK_ROWS = 101


class Step(NamedTuple):
    """A call of a method of `client.state`, of a table or of a stream. The case supplies the names.

    Attributes:
        level: the handle's level. That of `client.state` is among the options.
    """

    handle: str
    method: str
    arguments: tuple = ()
    options: dict = {}  # noqa: RUF012 - never changed
    level: str | None = None


class Case(NamedTuple):
    """The node has seen `before`, misses `missed`, and gets `act` this long after its return."""

    seed: int
    kind: str
    before: list[Step]
    missed: list[Step]
    act: Step
    delay_s: float

    @property
    def is_retry(self):
        return "operation_id" in self.act.options and any(self.act.options == each.options for each in self.missed)


class _Drawer:
    """Its methods `write_...` draw a step of a history or an act, and its methods `act_...` only an act."""

    def __init__(self, dice):
        self.dice = dice
        self._count = 0

    def fresh(self):
        self._count += 1
        return self._count

    def maybe(self, **options):
        return {name: value for name, value in options.items() if self.dice.random() < 0.6}

    def step(self, level, *prefixes):
        return getattr(self, self.dice.choice([name for name in dir(self) if name.startswith(prefixes)]))(level)

    def first(self):
        return self.step("local", "write_")


class _Entries(_Drawer):
    def __init__(self, dice):
        super().__init__(dice)
        self._type = dice.choice(["PNCounter", "ORSet", "LWWMap", "MVRegister"])

    def _operation(self):
        element = self.dice.choice("xy")
        return {
            "PNCounter": Operation("increment", (self.fresh(),)),
            "ORSet": Operation(self.dice.choice(["add", "add", "remove"]), (element,)),
            "LWWMap": Operation("put", (element, self.fresh())),
            "MVRegister": Operation("set", (self.fresh(),)),
        }[self._type]

    def write_update(self, level):
        options = {"write": level, **self.maybe(operation_id=f"id-{self.fresh()}", ttl=86_400)}
        return Step("state", "update", (self._type, self._operation()), options)

    def write_update_without_value(self, level):
        step = self.write_update(level)
        return step._replace(options={**step.options, "without_value": True})

    def write_update_together(self, level):
        return self.write_update(level)._replace(method="update_together")

    def write_delete(self, level):
        return Step("state", "delete", (self._type,), {"write": level})

    def act_get(self, level):
        return Step("state", "get", (self._type,), {"read": level})

    def act_list(self, level):
        return Step("state", self.dice.choice(["list", "page"]), (), {"read": level})


class _Rows(_Drawer):
    def _key(self):
        return self.dice.choice(_ROW_KEYS)

    def _row(self, key):
        # Equal values are frequent, because a write skips a field that seems unchanged.
        return {"id": key, "size": self.dice.randrange(2), "note": self.dice.choice(["", "x"])}

    def _if_exists(self):
        return self.maybe(if_exists=self.dice.choice(["refuse", "keep", "overwrite"]))

    def first(self):
        return self.write_insert_many("local")

    def write_insert(self, level):
        return Step("table", "insert", (self._row(self._key()),), self._if_exists(), level)

    def write_insert_many(self, level):
        keys = self.dice.sample(_ROW_KEYS, self.dice.randint(1, 3))
        return Step("table", "insert_many", ([*map(self._row, keys)],), self._if_exists(), level)

    def write_update(self, level):
        return Step(
            "table", "update", (self._key(),), {self.dice.choice(["size", "note"]): self.dice.randrange(3)}, level
        )

    def write_save(self, level):
        was = self._row(self._key())
        return Step("table", "save", ({**was, "size": 1 - was["size"]},), {"was": was}, level)

    def write_delete(self, level):
        return Step("table", "delete", (self._key(),), {}, level)

    def write_update_many(self, level):
        return Step("table", "update_many", ([self._key(), self._key()],), {"note": self.dice.randrange(3)}, level)

    def write_delete_many(self, level):
        return Step("table", "delete_many", ([self._key(), self._key()],), {}, level)

    def act_import(self, level):
        """Only an act, because a history of this size would be slow."""
        keys = [*_ROW_KEYS, *range(_BULK_ROWS if self.dice.random() < 0.15 else 2)]
        return Step("table", "insert_many", ([*map(self._row, keys)],), {"if_exists": "keep"}, level)

    def act_delete_without_a_type(self, level):
        return Step("state", "delete", (), {"write": level, "row": self._key()})

    def act_get(self, level):
        return Step("table", "get", (self._key(),), {}, level)

    def act_where(self, level):
        return Step("table", "where", (), self.maybe(size=1), level)

    def act_select(self, level):
        return Step("table", "select", (("size", ">=", 1),), self.maybe(order="-size") | self.maybe(limit=2), level)

    def act_count(self, level):
        return Step("table", "count", (("size", "!=", 1),), {}, level)

    def act_follow(self, level):
        return Step("table", "follow", (("size", "<", 2),), self.maybe(order="size") | self.maybe(limit=2), level)


class _Streams(_Drawer):
    def _time(self):
        return _LONG_AGO + timedelta(days=self.dice.randrange(10))

    def first(self):
        return self.write_append_many("local")

    def write_append(self, level):
        options = self.maybe(key="north", at=self._time(), operation_id=f"id-{self.fresh()}")
        return Step("stream", "append", (self.fresh(),), options, level)

    def write_append_many(self, level):
        records = [Record(self.fresh(), at=self._time()) for _ in range(self.dice.randint(1, 4))]
        return Step("stream", "append_many", (records,), self.maybe(operation_id=f"id-{self.fresh()}"), level)

    write_further_append = write_append_many

    def write_trim(self, level):
        before, after = sorted([self._time(), self._time()])
        choices = [{"before": before}] * 3 + [{"after": after}, {"before": before, "after": after}, {"all": True}]
        return Step("stream", "trim", (), self.dice.choice(choices), level)

    act_further_trim = write_trim

    def act_delete_without_a_type(self, level):
        return Step("state", "delete", (), {"write": level})

    def act_read(self, level):
        return Step("stream", "read", (), self.maybe(key="north", since=self._time(), until=self._time(), last=2))

    def act_follow(self, level):
        return Step("stream", "follow", (), {"cursor": self.dice.choice(["", "now", "now"])})


_DRAWERS = {"entries": _Entries, "rows": _Rows, "streams": _Streams}


def draw(seed, voters=3):
    dice = random.Random(seed)
    kind = dice.choice(["entries", "rows", "rows", "streams", "streams"])
    drawer = _DRAWERS[kind](dice)
    steps = [drawer.first(), *[drawer.step("local", "write_") for _ in range(dice.randint(0, 4))]]
    seen = dice.randrange(len(steps))
    level = dice.choice([each for each in LEVELS if voters > 1 or each != "to(2)"])
    with_ids = [each for each in steps[seen:] if "operation_id" in each.options]
    if with_ids and dice.random() < 0.4:
        act = dice.choice(with_ids)
        act = act._replace(level=level) if act.handle == "stream" else act
    else:
        act = drawer.step(level, "write_", "act_")
    return Case(seed, kind, steps[:seen], steps[seen:], act, dice.choice([0, 0, 0.3, 1, 3 * dice.random()]))

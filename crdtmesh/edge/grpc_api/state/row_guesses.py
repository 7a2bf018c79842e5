"""Refuses a query whose result would rest on a guess. Each refusal names a row, and ends when the rows are correct."""

from typing import Final

from crdtmesh.crdts.maps.row import undeclared_rename
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.state.row_query import RowQuery
from crdtmesh.engine.row_indexes.cells import DURATION, Cell
from crdtmesh.engine.row_indexes.index import RowIndex
from crdtmesh.runtime.errors import ErrorCode

_NUMBERS: Final = (int, float, bool)
_CLASSES: Final[frozendict[tuple[type, ...], str]] = frozendict(
    {(bytes,): "'blob'", (str,): "'text'", _NUMBERS: "'integer', 'real'"}
)


async def refuse_guesses(index: RowIndex, query: RowQuery) -> None:
    """Raises `Failed` if a field may be stored under another name, or if compared values have no common order."""
    if index.may_be_ambiguous:
        if found := await index.first_row("SELECT key FROM rows WHERE is_ambiguous LIMIT 1"):
            row = index.row(found[0])
            absent = [column.field for column in index.shape.columns if column.field not in row]
            problem = undeclared_rename(absent, row, index.shape.known) or "it had a field under another name"
            raise _refusal(index, f"key {found[0]!r:.64}: {problem}")
        index.may_be_ambiguous = False
    for at, operand in query.compared:
        await _refuse_unordered(index, at, operand)


async def _refuse_unordered(index: RowIndex, at: int, operand: Cell) -> None:
    field, kind, _ = index.shape.columns[at]
    if misfit := await _example(index, at, (bytes,)):
        if kind in ("", DURATION):
            raise _refusal(index, f"{field:.64} has {misfit}, and such a value has only equality")
        remedy = "correct the row, or the format with crdtmesh table formats"
        raise _refusal(index, f"{field:.64} has {misfit}, which is no {kind}; {remedy}")
    remedy = "if its text is decimals or times, declare that format"
    if isinstance(operand, str):
        if number := await _example(index, at, _NUMBERS):
            raise _refusal(index, f"{field:.64} has the number {number}, which can't be compared with text; {remedy}")
    elif operand is not None or (str in index.types[at] and await _example(index, at, _NUMBERS)):  # noqa: SIM102
        if text := await _example(index, at, (str,)):
            raise _refusal(index, f"{field:.64} has the text {text}, which can't be compared with a number; {remedy}")


async def _example(index: RowIndex, at: int, types: tuple[type, ...]) -> str:
    """Describes a value whose cell has one of these types. If there is none, the next query need not search again."""
    if index.types[at].isdisjoint(types):
        return ""
    found = await index.first_row(f"SELECT key FROM rows WHERE typeof(c{at}) IN ({_CLASSES[types]}) LIMIT 1")  # noqa: S608
    if found is None:
        index.types[at].difference_update(types)
        return ""
    value = index.row(found[0]).get(index.shape.columns[at].field, "its default")
    return f"{value!r:.64} in the row {found[0]!r:.64}"


def _refusal(index: RowIndex, problem: str) -> Failed:
    return Failed(ErrorCode.INVALID_OPERATION, f"{index.shape.system}/{index.shape.table:.64}: {problem}")

"""Reads the views in `.proto` files, and compiles their SQL so that an invalid view is rejected at loading."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import FieldDescriptor, MethodDescriptor, ServiceDescriptor
from google.protobuf.descriptor_pool import DescriptorPool

from crdtmesh.common.sqlite_names import QUOTES_HINT
from crdtmesh.common.sqlite_values import TOKEN, only_reads, quoted
from crdtmesh.edge.views import dialect, json_times
from crdtmesh.edge.views.schema import (
    LIMIT_PARAMETER,
    OFFSET_PARAMETER,
    ProjectionTable,
    TableSpec,
    ViewSpec,
    snake_case,
)
from crdtmesh.errors import ConfigError
from crdtmesh.runtime.definition import Kind

VIEW_OPTION: Final = "spawn.actors.view"

PAGE_SIZE_DEFAULT: Final = 10
"""The default page size, as in Spawn."""

OptionOf = Callable[[ServiceDescriptor | MethodDescriptor | FieldDescriptor, str], Any]


class Declarations(NamedTuple):
    """The views of some files, and the tables that they need."""

    tables: tuple[TableSpec, ...] = ()
    views: tuple[ViewSpec, ...] = ()


def declarations_of(pool: DescriptorPool, services: Sequence[ServiceDescriptor], option: OptionOf) -> Declarations:
    """Returns the views of the services that are projections with a `state_type`.

    Args:
        option: returns an option of a service, method or field by its full name, or None.

    Raises:
        ConfigError: a view is invalid. The message names its file, its method and the reason.
    """
    projections = [
        (service, actor.state_type.lstrip("."))
        for service in services
        if (actor := option(service, "spawn.actors.actor")) and actor.kind == Kind.PROJECTION and actor.state_type
    ]
    methods = [method for service, _ in projections for method in service.methods if option(method, VIEW_OPTION)]
    if not methods:
        return Declarations()
    with contextlib.closing(sqlite3.connect(":memory:", cached_statements=0)) as database:
        tables = []
        for service, state_type in projections:
            try:
                tables.append(spec := _table(pool, service, state_type, option))
                ProjectionTable(database, pool, spec)
            except (KeyError, sqlite3.Error) as error:
                if any(method.containing_service is service for method in methods):
                    reason = f"its state_type {state_type!r} is unknown" if isinstance(error, KeyError) else error
                    raise ConfigError(f"protos: {service.file.name}: {service.full_name}: {reason}") from None
        views = tuple(_view(database, tables, method, option(method, VIEW_OPTION)) for method in methods)
    needed = {actor for view in views for actor in (view.actor, *view.reads)}
    return Declarations(tuple(table for table in tables if table.actor in needed), views)


def _table(pool: DescriptorPool, service: ServiceDescriptor, state_type: str, option: OptionOf) -> TableSpec:
    try:
        kind = pool.FindMessageTypeByName(state_type)
    except KeyError:
        kind = pool.FindMessageTypeByName(f"{service.file.package}.{state_type}")
    key = [field.name for field in kind.fields if option(field, "spawn.actors.actor_id")][:1]
    searchable = [field.name for field in kind.fields if option(field, "spawn.actors.searchable")]
    return TableSpec(service.name, kind.full_name, "".join(key), tuple(dict.fromkeys((*key, *searchable))))


class _Parameters(dict[str, None]):
    """Collects the names of the parameters that SQLite asks for."""

    def __missing__(self, name: str) -> None:
        self[name] = None


def _view(database: sqlite3.Connection, tables: Sequence[TableSpec], method: MethodDescriptor, option: Any) -> ViewSpec:
    def invalid(reason: str) -> ConfigError:
        return ConfigError(f"protos: {method.containing_service.file.name}: view {method.full_name}: {reason}")

    target = method.output_type.fields_by_name.get(option.map_to)
    if (
        target is None
        or not target.is_repeated
        or not target.message_type
        or target.message_type.GetOptions().map_entry
    ):
        raise invalid(
            f"map_to must name a repeated message field of {method.output_type.full_name}, got {option.map_to!r}"
        )
    if method.client_streaming or method.server_streaming:
        raise invalid("a view has one request and one response, not a stream")
    if option.page_size < 0:
        raise invalid(f"page_size must not be negative, got {option.page_size}")
    sql, is_paged = paged(option.query)
    sql = dialect.adapted(sql, _kinds(method, ()))
    read: set[str] = set()

    def authorize(action: int, name: str | None, *_: str | None) -> int:
        if action == sqlite3.SQLITE_READ:
            read.add((name or "").lower())
        return sqlite3.SQLITE_DENY if action == sqlite3.SQLITE_PRAGMA else only_reads(action, name)

    parameters = _Parameters()
    database.set_authorizer(authorize)
    try:
        if (TOKEN.findall(_without_comments(sql)) or [""])[0].upper() not in ("SELECT", "WITH", "VALUES"):
            raise invalid("its query must be a SELECT")
        sql = _compiled(database, sql, parameters, option.query, _kinds(method, tables))
    except (sqlite3.Error, sqlite3.Warning, ValueError) as error:
        hint = f"; the tables are {', '.join(table.name for table in tables)}" if "no such table" in str(error) else ""
        if "no such column" in str(error) and '"' in option.query:
            hint = f"; {QUOTES_HINT}"
        raise invalid(f"SQLite cannot compile its query as a read-only statement: {error}{hint}") from None
    fields = {name: field.name for field in method.input_type.fields for name in (snake_case(field.name), field.name)}
    names = [name for name in parameters if name not in (LIMIT_PARAMETER, OFFSET_PARAMETER)]
    if missing := [name for name in names if name not in fields]:
        raise invalid(f"its query has the parameter :{missing[0]}, but {method.input_type.full_name} has no such field")
    if problem := dialect.mismatch(sql, _kinds(method, [table for table in tables if table.name in read])):
        raise invalid(problem)
    try:
        sql = json_times.with_collations(sql, _fields(method, [table for table in tables if table.name in read]))
    except ValueError as error:
        raise invalid(str(error)) from None
    return ViewSpec(
        *(method.containing_service.name, method.name, method.full_name, sql),
        parameters=tuple((name, fields[name]) for name in names),
        map_to=option.map_to,
        page_size=(option.page_size or PAGE_SIZE_DEFAULT) if is_paged else 0,
        reads=tuple(table.actor for table in tables if table.name in read),
    )


def _compiled(
    database: sqlite3.Connection, sql: str, parameters: _Parameters, declared: str, kinds: dict[str, dialect.Kind]
) -> str:
    """Compiles a query, and returns it with its double-quoted text in single quotes. Raises as `execute` does."""
    while True:
        try:
            database.execute(f"EXPLAIN {sql}", parameters).close()
        except sqlite3.OperationalError as error:
            name = str(error).removeprefix("no such column: ")
            is_double_quoted = quoted(name) in declared
            with_text = dialect.quoted_as_text(sql, name, kinds) if is_double_quoted else None
            if with_text is None:
                raise
            sql = with_text
        else:
            return sql


def _kinds(method: MethodDescriptor, tables: Sequence[TableSpec]) -> dict[str, dialect.Kind]:
    """Returns the types of a view's parameters and of these tables' columns. A name with two types has none."""
    kinds = {
        f":{name}": dialect.kind_of(field)
        for field in method.input_type.fields
        for name in (snake_case(field.name), field.name.lower())
    }
    for table in tables:
        fields = method.containing_service.file.pool.FindMessageTypeByName(table.state_type).fields
        columns = {"created_at": dialect.TIME, "updated_at": dialect.TIME}
        columns |= {snake_case(field.name): dialect.kind_of(field) for field in fields}
        for name, kind in columns.items():
            kinds[name] = kind if kinds.get(name, kind) == kind else dialect.UNKNOWN
    return kinds


def _fields(method: MethodDescriptor, tables: Sequence[TableSpec]) -> dict[str, list[FieldDescriptor]]:
    """Returns the fields of these tables, by the name of their column."""
    fields: dict[str, list[FieldDescriptor]] = {}
    for table in tables:
        for field in method.containing_service.file.pool.FindMessageTypeByName(table.state_type).fields:
            fields.setdefault(snake_case(field.name), []).append(field)
    return fields


def _without_comments(sql: str) -> str:
    return TOKEN.sub(lambda token: " " if token[0].startswith(("--", "/*")) else token[0], sql)


def paged(query: str) -> tuple[str, bool]:
    """Appends LIMIT and OFFSET to a query that has no LIMIT outside of parentheses. Also returns whether it did."""
    sql, depth = _without_comments(query).rstrip("; \t\r\n"), 0
    for token in TOKEN.findall(sql):
        depth += (token == "(") - (token == ")")  # noqa: S105 - not a password
        if not depth and token.upper() == "LIMIT":  # SQLite has no OFFSET without it
            return sql, False
    return f"{sql} LIMIT :{LIMIT_PARAMETER} OFFSET :{OFFSET_PARAMETER}", True

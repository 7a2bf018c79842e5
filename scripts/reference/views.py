# ruff: noqa: E501 - a paragraph is one line
"""The page on the SQL views that contracts declare."""

from typing import Final

_TEXT: Final = """
A view is a query that a [contract](../guides/contracts.md) declares with Spawn's option `spawn.actors.view`. It reads the table of a [projection](../guides/event-history.md#projections), and the node answers it without calling a host.

```proto
message Item {
  string sku = 1 [(spawn.actors.actor_id) = true];     // the key of a row
  int32 count = 2 [(spawn.actors.searchable) = true];  // gets an index
}
message Ask { int32 least = 1; }
message Items { repeated Item items = 1; }

service StockList {
  option (spawn.actors.actor) = {
    kind: PROJECTION, stateful: true, state_type: ".depot.Item",
    subjects: [{ actor: "Shelf", source_action: "Put", action: "Note" }]
  };
  rpc Many(Ask) returns (Items) {
    option (spawn.actors.view) = {
      query: "SELECT * FROM stock_list WHERE count >= :least ORDER BY count", map_to: "items"
    };
    option (google.api.http) = { get: "/many" };
  }
}
```

Call a view like any action: by gRPC, HTTP, Spawn's protocol or an SDK. The actor's [policy](../operations/security.md#policies) applies. If a host declares an action of the same name, the action takes precedence.

In any SDK, the projection is an actor with the service's name and a single-writer state. Here `Note` gets the state of `Shelf` after each `Put`, if that service has `sourceable: true`. The options apply when a host registers, and `crdtmesh status` names those that do not fit. A Python actor's own `@follows` and `history` take precedence.

## The table

The table has the projection's name in snake case. **Each state that the projection returns is inserted or updated as one row**, under its `actor_id` field. Without such a field, every state is a new row with an ascending `id`. Rows outlive the events, and only a [rebuild](../guides/event-history.md#rebuilding) or deleting the projection removes them.

The columns are the fields of `state_type` in snake case, plus `created_at` and `updated_at`. An enum is stored as the name of its value, an unset optional field as NULL, and a timestamp as RFC 3339 text. A wrapper such as `Int64Value` is stored as its value. Nested protobuf messages and repeated fields are stored as JSON with the `.proto` names, with default values included and 64-bit integers as numbers.

Columns of timestamps, durations and `uint64` compare and sort by value, also with `datetime('now')`. Inside JSON, timestamps and durations compare as text. A `uint64` of 2<sup>63</sup> or more is stored as text, so quote such a literal, and expect arithmetic on it to round. NaN is the text `NaN`, which sorts after all numbers.

## Parameters, pages and results

- `:name` is bound to the request's field of that name. An empty string is NULL, so `(:sku IS NULL OR sku = :sku)` is an optional filter. For a repeated field, write `sku IN (:skus)`.
- Unless the query has its own `LIMIT`, it returns one page. Pass `page` (from 1) and `page_size` as Spawn's metadata, gRPC metadata or HTTP headers. The header may also be spelled `page-size`, as in the OpenAPI document, because some proxies drop names with an underscore. The default size is the option's `page_size`, or 10.
- Each row becomes an element of the response's field `map_to`. Columns fill the fields of the same name.
- The SQL dialect is SQLite's. It lacks PostgreSQL's `::` casts, `ILIKE` and `now()`, and its `LIKE` ignores the case of ASCII letters. `lower` and `upper` also handle only ASCII letters.

If a view does not compile, the node does not start, and names the file, the method and the reason. Double-quoted text, as in `status = "open"`, is accepted unless it looks like a misspelt column, as in `"cuont" > 1`. The node also refuses a direct comparison that cannot be right, such as a timestamp with a number or an enum with a value that it lacks.

## Consistency and failures

**A row is committed atomically with the projection's state**, and its versions are ordered by that state's writes, not by a clock. Rows are replicated, and each node answers from its own copy, so results are eventually consistent. Like a local read of the state, a view can briefly show a write that a majority does not confirm in the end.

Queries run in a child process, which holds a second copy of the rows in memory. A slow query delays neither the node nor other queries.

| Situation | Result |
|---|---|
| A query runs for over 5 s, including its wait for one of four processes | It fails with `timeout`. |
| A result exceeds 10,000 rows or 1 MiB, or a query needs too much memory | It fails with `limit_reached`. |
| The query process dies | The node restarts it. Meanwhile views fail with `no_host`, which is HTTP 503 and gRPC `UNAVAILABLE`. |
| The node has just started | Queries wait for it to catch up, and fail with `no_host` after 5 s. A node without a majority answers from its own copy after 10 s. |
| A state does not fit `state_type` | Views leave that row out, and `crdtmesh status` names it. The next valid state with its key replaces it. |
| A field was renamed, and the states are stored as JSON | Old rows have the default value, and `crdtmesh status` warns. Rebuild the projection. |
| The projection has run without storing rows, for example before the view was declared | `crdtmesh status` warns that the table is incomplete. Rebuild the projection. |
| A source's state has no event, because it was imported or is older than `sourceable` | `crdtmesh status` counts these states. A rebuild cannot add their rows. Call an action of `subjects` on each actor. To leave its state unchanged, add an action that does nothing, and call it with an operation id. |

Give every node that runs the projection the same `.proto` files. The state of a projection with views must stay below 1 MiB, because each write also contains the latest rows.
"""


def views() -> str:
    """Returns the page's text."""
    return _TEXT

# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rare cases of retries, which the guide leaves out."""

_TEXT = """
The guide to [errors and retries](../guides/errors.md#idempotent-retries) has the usual cases. [Late retries](durable-work.md#late-retries) has the limits for durable work.

## Ids and results

- **Windows.** Clients, durable work and nested calls each have their own window of 1,024 ids for a key, so a busy queue does not displace a client's id.
- **Another action.** A one-way or durable call that brings the id of another action is skipped silently. An action that was renamed with `was=` keeps its ids.
- **Results.** A retry gets the first result also after a pipe or forward. An actor stores results of up to 8 KiB, and drops the oldest above 1 MiB in all. Without a stored result the retry returns no value, and the SDK logs a warning; the JSON API [sets a header](http.md#retries). A retry waits for its consistency level as the first attempt did.
- **After a definite failure** you can reuse the id, unless the action [calls other actors](../guides/actors.md#calling-another-actor). In that case use a new id.
- **Effects and messages** do not inherit the id, and a deduplicated retry does not request them again.

## Switching nodes

A client with several addresses switches nodes if its connection breaks, or if its node is silent for about 1.5 seconds while another responds. Writes and actor calls in flight then fail with `connection_lost`, and a node that was only paused may still apply them. A slow handler or connection causes no switch. The client also leaves a node that [cannot write](../operations/storage.md#when-the-store-does-not-work), and resends only what was `not_applied`. A client that only watches state switches within five seconds.

To retry after a switch, use a [session](../guides/state.md#sessions), and read the key at the new node before you retry. The read waits until that node has every update that the first node reported to the session. This cannot help if the first node never responded at all.

## Nested calls

Each call through `ctx.actor(...)`, Go's `turn.Call` or TypeScript's `turn.call` gets an operation id if its turn has one, as every job, durable call and durable message does. A call through a client is repeated in each attempt, unless you give it an operation id.

| The call | In a retry |
|---|---|
| Changed nothing | It runs again, unless it is called through the actor's class and annotated `-> None`. |
| Wrote, and has the same argument | It returns its first result. If that exceeded 8 KiB, or the target already stored 1 MiB of results, it raises `UnreadableAnswer` instead. It is not applied again. |
| Wrote, and has another argument | If a stateless actor makes it in a job, durable call or message, it counts as a new call, and runs. For an argument with a timestamp or a random id, name the call: `ctx.actor(Stock, "milk", operation_id="reserve")`. In other turns it returns the result of the first attempt's call at the same position. |

Suppose that a job reserves a seat, fails to charge the card, and releases the seat before it raises. Its next attempt would skip the reservation as a duplicate. With `@action(retry=Retry(repeat_calls=True))`, the attempt after an exception makes all its calls again. Use it only in jobs, because durable calls and messages forget their failed attempts when their node restarts.
"""


def retries() -> str:
    """Returns the page's text."""
    return _TEXT

"""What the Python reference leaves out of its entries: internals, and the descriptions that it gives only once."""

from __future__ import annotations

from typing import Final

# Members without an underscore that only the SDK's other modules use, by the name of their class.
_INTERNAL: Final = {
    "ActorTestKit": {"call"},
    "ChannelMessage": {"kept"},
    "Client": {"unary"},
    "Context": {"asks", "calls", "job_ids", "journal", "response", "spec", "steps", "surroundings"},
    "Lock": {"__init__"},
    "Refused": {"refusal"},
    "Replicas": {"now"},
    "Session": {"saw"},
}
_INTERNAL_IN_STATES: Final = {
    "apply_change",
    "apply_edits",
    "apply_parts",
    "apply_parts_at",
    "commit",
    "load_value",
    "pending",
    "read_out",
    "roll_back",
}

COMMON_TO_HANDLES: Final = {"get", "delete"}

COMMON_ARGUMENTS: Final = """
These arguments mean the same everywhere, unless a method describes them:

| argument | meaning |
| --- | --- |
| `system`, `actor`, `action`, `topic`, `key`, `name`, `names` | The names of the target. |
| `argument` | A [value](../guides/values.md). A dict is passed as keyword arguments, and None means no argument. |
| `parent` | The template, if the actor or entry is one of its instances. A call creates a missing instance. |
| `metadata` | Strings that are passed on to the handler. |
| `at`, `delay` | When to start: a time with a time zone, or a duration from now. |
| `type_name` | The data type. It may be left out if the key has only one. |
| `patience` | The reconnect timeout, as for `client.watch`. |
| `timeout` | None means the client's default. |

A `Duration` is a number of seconds, a `timedelta`, or a text such as "90s" or "1h30m".

Every request can raise a [`CallError`](#errors), whose `outcome` says whether it may have taken effect. Before anything
is sent, a value that cannot be serialized raises `PayloadError`, and an invalid consistency level raises `ValueError`.
"""

# The docstring entries that `COMMON_ARGUMENTS` covers. An entry with any other wording stays on the page.
COMMON_ENTRIES: Final = {
    "system: name of the actor system.",
    "system: the actor system.",
    "actor: name of the actor.",
    "action: name of the action.",
    "action: the action to call.",
    "topic: the topic.",
    "name: the name of the subscription.",
    "names: the names of the actors.",
    "names: the names of the instances.",
    "patience: the reconnect timeout in seconds, as for `watch`.",
    "type_name: may be left out when only one type exists under the key.",
    "key: the entry's key.",
    (
        "argument: a plain value, a dataclass or a protobuf message; a dict is passed as keyword arguments, and None "
        "means no argument."
    ),
    "argument: as for `invoke`.",
    "argument: as for `send`.",
    "parent: the actor template, if the entry is the state of one of its instances.",
    "parent: the actor's template; the actor is spawned from it if it does not exist.",
    "parent: the template of the target actor; the actor is spawned from this template if it does not exist.",
    "parent: the template that the actor is an instance of.",
    "metadata: passed on to the handler.",
    "at: when to begin, with a time zone; None for now.",
    "at: when to make the call, with a time zone; None for now.",
    "delay: in seconds, instead of a time.",
    "timeout: in seconds; the client's default if None.",
    "CallError: one of its subclasses.",
    "CallError: one of its subclasses; `outcome` says whether the call may have taken effect.",
    "CallError: one of its subclasses; `outcome` says whether the entry may have been removed.",
    "CallError: one of its subclasses; `outcome` says whether the operations may have taken effect.",
    "CallError: one of its subclasses; `outcome` says whether the write may have taken effect.",
    "PayloadError: the argument can't be serialized.",
    "PayloadError: the payload can't be serialized.",
    "PayloadError: the payload can't be serialized; nothing was sent.",
    "ValueError: `read` is not a consistency level.",
    "ValueError: `write` is not a consistency level; nothing was sent.",
}


def is_state(public: object) -> bool:
    """Returns whether a public name is one of the classes of `ctx.state`."""
    return public.__module__.startswith("crdtmesh.sdk.live.")


def internal_members(owner: type) -> set[str]:
    """Returns the members of a class that applications have no use for."""
    return _INTERNAL_IN_STATES if is_state(owner) else _INTERNAL.get(owner.__name__, set())

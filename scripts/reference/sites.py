# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rare cases of calls between clusters, which the guide leaves out."""

_TEXT = """
The details of [calling another cluster](../operations/sites.md). A *site* is a calling cluster, which the receiver knows by the name in its token or certificate.

## Exactly once

A single-writer actor stores a *receipt* with its state for each durable call of a site, and does not apply a call that has one. Once a majority of the site has stored that the call is complete, the site *confirms* it with its next call to that actor, which drops the receipt.

| Case | What happens |
|---|---|
| The site has no majority | It confirms nothing. After 1,024 calls to one actor, further calls to that actor wait. Other sites are not affected. |
| A node of the site is partitioned | Its calls wait if the rest of the site has confirmed calls at that actor, because it may hold copies of them. |
| A node of the site is lost | Its receipts stay until it returns, or until `crdtmesh members remove`. |
| The site is permanently gone | Run `crdtmesh calls forget NAME` in the receiving cluster. Each actor frees the receipts with its next write. |
| The site is restored from a backup | The calls that waited in the backup are sent again, and those that it had confirmed since are applied twice. New calls are not affected. Store your own ids in the actor's state if that matters. |
| The receiver is restored from a backup | It loses the calls that it applied since. The sites do not send them again. |
| The site's name changes, or the actor is deleted | Calls whose replies were lost can be applied twice. A rotated token keeps its name, even with another role. |
| The site has never had a majority since `remote` was set | Its calls get no receipts until it has one. |

Sites can share a token, but only 256 of them get receipts at one actor. If an actor's receipts exceed 1 MiB, each site may have 32.

Each site has its own operation ids, so equal ids of two sites do not suppress each other. A site that was cloned from another's data needs a token with its own name.

## The role `caller`

It can call the actions that an actor declares, at once or later. It cannot use the built-in reads such as `get`, SQL views, `resolve`, methods that have only `@follows`, jobs or call ids, and it sees neither state nor members.

## The line

A node sends about one second of the line's measured speed ahead, and at least 16 KiB. A larger call travels in parts.

A reply above 64 KiB also travels in parts, each of which counts as a response to the probes below.

A node probes the receiver every five seconds. It moves to another listed address if the receiver does not respond within 15 seconds, is stopping, or cannot write. If the receiver has no majority or reaches no host, it moves only to a node that reports no such problem.

## Limits

- A cluster forwards its clients' calls with its own token. To keep shops from calling each other through the office, deny their `target_systems` there.
- A node has at most 512 remote systems. Together they can hold half of its calls in flight, so a slow cluster does not block local calls.
- `remote_backlog_max` counts the stored calls that a node knows, including delayed calls. A turn or call that would exceed it fails with `limit_reached`, and changes nothing.
- If you remove the setting `remote` from all nodes, calls that are a day overdue become dead letters.
"""


def sites() -> str:
    """Returns the page's text."""
    return _TEXT

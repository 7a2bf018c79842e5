"""Generates the reference of the membership library from its docstrings."""

from __future__ import annotations

import ast
from collections.abc import Iterator

from reference.markdown import attributes, described, methods, table


def membership() -> str:
    """Returns the page of the membership agent's methods and options."""
    agent = (each for each in methods("gossip/agent.py", "Agent") if not each.name.startswith("on_"))
    return "\n".join(
        (
            "## The agent\n",
            *described("agent.", agent),
            "## `AgentConfig`\n",
            table(("option", "default", "meaning"), _options()),
        )
    )


def _options() -> Iterator[tuple[str, ...]]:
    for name, default, doc in attributes("gossip/agent_config.py", "AgentConfig"):
        yield f"`{name}`", f"`{ast.unparse(default)}`" if default else "", " ".join(doc.split())

"""Overview of all commands, for `crdtmesh --help`. It imports neither a command nor click, which would take longer."""

import shutil
import textwrap
from typing import Final

HELP: Final = ("-h", "--help")
WIDTH_MAX: Final = 110

SUMMARY: Final = "Nodes that find each other and keep CRDT-typed actor state on every one of them."

COMMANDS: Final = {
    "up": ("node.up", "Run a node, with an actor host beside it if asked."),
    "members": ("node.members", "List the members of the mesh, or remove one that will not come back."),
    "status": ("node.status", "Show this node's health, peers and lags."),
    "leave": ("node.leave", "Leave the mesh gracefully and stop the node."),
    "warnings": ("node.warnings", "Say what a warning in the log means, and what to do."),
    "invoke": ("actors.invoke", "Call an action of an actor, and print its answer as JSON."),
    "submit": ("actors.submit", "Call an action whose answer is kept, however long it takes."),
    "job": ("actors.job", "Show how far a job is, or its answer; cancel it."),
    "publish": ("actors.publish", "Publish a message to the subscribers of a topic."),
    "subscriptions": ("actors.subscriptions", "Create, read and delete named subscriptions."),
    "calls": ("actors.calls", "List calls for later, schedules, and what was given up; retry or drop them."),
    "actors": (
        "actors.actors",
        "List the actors that live nodes offer; spawn, stop and delete them; follow their channels.",
    ),
    "state": ("state.state", "Read and change replicated state directly."),
    "history": ("actors.history", "Show what an actor did, and who called it."),
    "sql": ("state.sql", "Ask a system's state by SQL."),
    "mirror": ("state.mirror", "Write the state of a system into a file of SQLite, for programs that read SQL."),
    "lock": ("state.lock", "Run a command while holding a lock that the whole mesh knows."),
    "once": ("state.once", "Run a command at most once in the whole mesh, also if a machine dies over it."),
    "certs": ("security.certs", "Make a cluster's authority, and the certificates of its nodes and clients."),
    "keys": ("security.keys", "Make and rotate the keys that seal gossip."),
    "tokens": ("security.tokens", "Make and revoke the tokens of clients beyond this machine."),
    "invite": ("security.invite", "Print a token by which a new machine joins the cluster."),
    "join": ("security.join", "Get this machine's certificate and keys by a token of invite."),
    "backup": ("node.backup", "Write all that a node's disk holds into FILE, while the node runs or not."),
    "restore": ("node.restore", "Make the data directory of a node that does not run from a backup."),
    "controller": ("node.controller", "Run the Kubernetes controller, or print the objects that it would create."),
    "config": ("node.config", "Show the settings in force."),
    "types": ("actors.types", "Print TypeScript types of a Python actor system."),
    "openapi": ("actors.openapi", "Print the OpenAPI document of a contract."),
    "ui": ("node.ui", "Show a node's page."),
    "trial": ("node.trial", "Run a mesh on this machine, and a page to break and heal it."),
    "demo": ("node.demo", "Run three nodes on this machine, kill one, and prove that all agree."),
}
"""By command: its module, and its purpose."""


def overview() -> str:
    """The usage of the program as a whole, as wide as the terminal."""
    width = min(shutil.get_terminal_size().columns, WIDTH_MAX) - 2
    indent = max(map(len, COMMANDS)) + 4
    commands = [
        textwrap.fill(
            line, max(width, indent + 10), initial_indent=f"  {name:{indent - 2}}", subsequent_indent=" " * indent
        )
        for name, (_, line) in COMMANDS.items()
    ]
    summary = textwrap.fill(SUMMARY, max(width, 12), initial_indent="  ", subsequent_indent="  ")
    return "\n".join((_HEAD, summary, _OPTIONS, *commands))


_HEAD: Final = "Usage: crdtmesh [OPTIONS] COMMAND [ARGS]...\n"
_OPTIONS: Final = """
Options:
  --version   Show the version and exit.
  -h, --help  Show this message and exit.

Commands:"""

"""The command list of `crdtmesh --help`. For speed, this module imports neither click nor any command."""

import shutil
import textwrap
from typing import Final

HELP: Final = ("-h", "--help")
WIDTH_MAX: Final = 110

SUMMARY: Final = "A leaderless, replicated state store and actor runtime, built on CRDTs."

GROUPS: Final = {
    "Run a node": {
        "up": ("node.up", "Run a node, and optionally a host process for your actors."),
        "trial": ("node.trial", "Run a local cluster with a web UI for injecting faults."),
        "demo": ("node.demo", "Run a scripted three-node demo with a partition and a crash."),
        "config": ("node.config", "Show the effective settings."),
    },
    "Actors, jobs and topics": {
        "invoke": ("actors.invoke", "Call an action of an actor, and print its result as JSON."),
        "actors": (
            "actors.actors",
            "List, spawn, stop, delete, rebuild or migrate actors; check a release; subscribe to a topic.",
        ),
        "submit": ("actors.submit", "Submit a job: a call whose result is stored."),
        "job": ("actors.job", "Show a job's progress or result; cancel or retry it."),
        "publish": ("actors.publish", "Publish a message to the subscribers of a topic."),
        "subscriptions": ("actors.subscriptions", "Create, read and delete named subscriptions."),
        "calls": ("actors.calls", "List, pause, cancel, retry or drop durable calls, schedules and dead letters."),
        "history": ("actors.history", "Show an actor's event history."),
    },
    "State": {
        "state": ("state.state", "Read, change and watch replicated state."),
        "sync": ("state.sync", "Wait until the node has every member's earlier writes."),
        "stream": ("state.stream", "Append to, read, follow and trim streams of records."),
        "table": ("state.table", "List tables, import and export their rows, and correct their formats."),
        "sql": ("state.sql", "Query a system's state with SQL."),
        "mirror": ("state.mirror", "Copy a system's state into an SQLite file."),
        "import": ("state.imports", "Import the states of Spawn's actors."),
        "lock": ("state.lock", "Run a command while holding a distributed lock."),
        "once": ("state.once", "Run a command at most once in the whole cluster."),
    },
    "Operate a cluster": {
        "status": ("node.status", "Show a node's health, peers and warnings."),
        "members": ("security.members", "List the cluster's members, or remove or lock out a member."),
        "warnings": ("node.warnings", "Explain a warning from the log, and what to do about it."),
        "ui": ("node.ui", "Open the web UI of a local or remote node."),
        "leave": ("node.leave", "Leave the mesh gracefully and stop the node."),
        "backup": ("node.backup", "Write a node's store into FILE, whether the node runs or not."),
        "restore": ("node.restore", "Make the store of a stopped node from a backup."),
        "stores": ("node.stores", "List or delete the stores in a database, or accept the loss of a store."),
        "controller": ("node.controller", "Run the Kubernetes controller, or print the objects that it would create."),
    },
    "Security": {
        "certs": ("security.certs", "Create the certificate authority (CA) and issue certificates."),
        "keys": ("security.keys", "Make and rotate the keys that encrypt gossip and stores."),
        "tokens": ("security.tokens", "Issue, list and revoke tokens for remote clients."),
        "pages": ("security.pages", "Sign phones and browsers in to the application's page, and out again."),
        "invite": ("security.invite", "Print a token with which a new machine can join the cluster."),
        "join": ("security.join", "Fetch this machine's certificate and keys with an invitation token."),
    },
    "Generate code": {
        "new": ("actors.new", "Create a project with an actor and a test."),
        "types": ("actors.types", "Print TypeScript types for a Python actor system."),
        "classes": ("actors.classes", "Generate the Python classes of your .proto files."),
        "openapi": ("actors.openapi", "Print an OpenAPI document for your .proto services."),
    },
}
"""The commands under each heading: their module, and the first line of their own help."""

COMMANDS: Final = {name: entry for group in GROUPS.values() for name, entry in group.items()}


def overview() -> str:
    """Returns the top-level help, wrapped to the width of the terminal."""
    width = min(shutil.get_terminal_size().columns, WIDTH_MAX) - 2
    indent = max(map(len, COMMANDS)) + 4
    commands = []
    for title, group in GROUPS.items():
        commands.append(f"\n {title}")
        commands += [
            textwrap.fill(
                line, max(width, indent + 10), initial_indent=f"  {name:{indent - 2}}", subsequent_indent=" " * indent
            )
            for name, (_, line) in group.items()
        ]
    summary = textwrap.fill(SUMMARY, max(width, 12), initial_indent="  ", subsequent_indent="  ")
    return "\n".join((_HEAD, summary, _OPTIONS, *commands))


_HEAD: Final = "Usage: crdtmesh [OPTIONS] COMMAND [ARGS]...\n"
_OPTIONS: Final = """
Options:
  --version   Show the version and exit.
  -h, --help  Show this message and exit.

Commands:"""

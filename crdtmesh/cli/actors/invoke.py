"""`crdtmesh invoke`: calls an action of an actor, and prints the result."""

import json
from typing import Any

import click

from crdtmesh.cli.actors.expires_option import expires_option
from crdtmesh.cli.actors.schedules import schedule
from crdtmesh.cli.support.client import JsonCommand, client_command, other_system, split_name
from crdtmesh.cli.support.due_times import at_option, delay_option, parse_due
from crdtmesh.cli.support.values import call_argument, message_fields
from crdtmesh.common.terminal_text import json_text, visible
from crdtmesh.errors import ConfigError
from crdtmesh.sdk.entries.json_values import payload_json
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.errors import CallError, UnknownActor
lazy from crdtmesh.wire.payloads import PayloadError


@click.command(cls=JsonCommand)
@click.argument("actor", metavar="[SYSTEM/]ACTOR")
@click.argument("action")
@click.argument("argument", metavar="[VALUE]", required=False)
@click.option("--async", "is_async", is_flag=True, help="Return as soon as the call is queued, without its result.")
@at_option
@delay_option
@expires_option
@click.option("--call-id", default="", metavar="ID", help="Make the call durable; crdtmesh calls cancel takes the id.")
@click.option("--cron", metavar="TIMES", help="Run the call on a cron schedule: '0 6 * * *' is daily at six.")
@click.option("--zone", metavar="ZONE", help="Time zone of --cron. Default: this machine's.")
@click.option(
    "--parent", default="", metavar="TEMPLATE", help="The actor's template. The instance is spawned if necessary."
)
@click.option("--existing", is_flag=True, help="Refuse the call if the instance does not exist.")
@click.option(
    "--operation-id",
    default="",
    metavar="ID",
    help="Idempotency key: a retry with the same ID prints the first result, if that was at most 8 KiB.",
)
@click.option("--node", default="", metavar="NAME", help="Run the call on this node, as a per-node actor requires.")
@click.option("--everywhere", is_flag=True, help="Run the call on every node that hosts the actor.")
@click.option("--write", metavar="LEVEL", help="Consistency level: local, to(n), majority or all.")
@client_command
async def command(  # noqa: PLR0913 - one for each option
    client: Client,
    *,
    output: str,
    actor: str,
    action: str,
    argument: str | None,
    is_async: bool,
    at: str | None,
    delay: str | None,
    expires: str | None,
    call_id: str,
    cron: str | None,
    zone: str | None,
    parent: str,
    existing: bool,
    operation_id: str,
    node: str,
    everywhere: bool,
    write: str | None,
) -> None:
    """Call an action of an actor, and print its result as JSON.

    crdtmesh invoke home/shopping add milk

    VALUE is JSON or plain text: milk, 5, true. For the string 5, write '"5"'. An object is passed as keyword arguments:
    crdtmesh invoke home/stock sell '{"amount": 3}'

    A protobuf result is printed with its type in "@type". If neither this command nor the node knows the type, its
    bytes are in "base64". A bytes result is printed in hexadecimal.
    """
    system, name = split_name(actor)
    value = call_argument(argument)
    if everywhere:
        if is_async or at or delay or expires or call_id or cron or zone or operation_id or write or node or existing:
            raise ConfigError("--everywhere can't be combined with the other options of a call")
        await _everywhere(client, (system, name, parent), action, value, output=output)
        return
    if cron is not None or zone is not None:
        if is_async or at or delay or call_id or operation_id or write or node or existing or cron is None:
            raise ConfigError(
                "--cron can be combined only with --zone, --expires and --parent, and --zone needs --cron"
            )
        await schedule(
            client, (system, name, parent), action, value, cron=cron, zone=zone, expires=expires, output=output
        )
        return
    is_durable = bool(call_id or expires) or at is not None or delay is not None
    if is_async or is_durable:
        if write is not None or operation_id:
            words = "need a call that waits for its result; leave out --async, --at, --delay, --expires and --call-id"
            raise ConfigError(f"--write and --operation-id {words}")
        await _send(
            client,
            (system, name, parent),
            action,
            value,
            at=at,
            delay=delay,
            expires=expires,
            node=node,
            call_id=call_id,
            existing=existing,
        )
        word = "scheduled" if is_durable else "queued"
        click.echo(json.dumps({word: True}) if output == "json" else word)
        return
    try:
        answer = await client.invoke(
            system,
            name,
            action,
            value,
            parent=parent,
            write=write,
            operation_id=operation_id,
            node=node,
            existing=existing,
        )
    except UnknownActor as error:
        raise UnknownActor(f"{error}{other_system(actor)}", outcome=error.outcome) from None
    except PayloadError:
        raise
    except ValueError as error:
        raise ConfigError(f"--write: {error}") from None
    answer = await message_fields(client).result_json(answer)
    click.echo(json.dumps({"answer": answer}) if output == "json" else json_text(answer))


async def _everywhere(client: Client, actor: tuple[str, str, str], action: str, value: Any, *, output: str) -> None:
    """Calls an action on every node that hosts the actor, and prints each result. Exits with 1 if any call failed."""
    system, name, parent = actor
    found = await client.everywhere(system, name, action, value, parent=parent)
    answers = {node: payload_json(each) for node, each in found.items() if not isinstance(each, CallError)}
    errors = {node: each for node, each in found.items() if isinstance(each, CallError)}
    if output == "json":
        told = {node: {"error": str(e), "code": e.code, "outcome": e.outcome} for node, e in errors.items()}
        click.echo(json.dumps({"answers": answers, "errors": told}))
    else:
        for node in found:
            click.echo(
                f"{node}: {json_text(answers[node]) if node in answers else f'error: {visible(str(errors[node]))}'}"
            )
    if errors:
        raise SystemExit(1)


async def _send(
    client: Client,
    actor: tuple[str, str, str],
    action: str,
    value: Any,
    *,
    at: str | None,
    delay: str | None,
    **options: Any,
) -> None:
    system, name, parent = actor
    time, delay_s = parse_due(at, delay)
    try:
        await client.send(system, name, action, value, parent=parent, at=time, delay=delay_s, **options)
    except ValueError as error:
        if str(error).startswith("call_id"):
            raise ConfigError(f"--call-id{str(error).removeprefix('call_id')}") from None
        raise

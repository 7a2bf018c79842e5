"""`crdtmesh demo`: runs three local nodes through a partition and a crash, and checks that they converge."""

import asyncio
import functools
import json
import secrets
import shutil
import tempfile
from collections.abc import Awaitable
from pathlib import Path
from typing import Final

import click

from crdtmesh.cli.support.options import format_option
from crdtmesh.common.operating_system import handling_signals, termination_signals
lazy from crdtmesh.errors import StartError
lazy from crdtmesh.trial.demo import Verdict, run

LOST_SHOWN_MAX: Final = 20


@click.command()
@click.option(
    "--seconds", type=click.FloatRange(min=5), default=20.0, show_default=True, help="How long to run the load."
)
@click.option("--seed", type=int, help="Seed for the clients' random calls. Default: a random seed, which is printed.")
@click.option("--keep", is_flag=True, help="Keep the data and the logs.")
@format_option
def command(output: str, seconds: float, seed: int | None, keep: bool) -> None:
    """Run a scripted three-node demo with a partition and a crash.

    Clients on each node sell, order and set prices. Under this load, one node is partitioned for a while, and another
    is killed (SIGKILL) and restarted with its data. At the end, the values on every node are compared with the replies
    that the clients got. To inject faults yourself, use crdtmesh trial.

    The exit code is 1 if an acknowledged update is missing or the nodes differ.
    """
    folder = Path(tempfile.mkdtemp(prefix="crdtmesh-demo-"))
    seed = secrets.randbits(32) if seed is None else seed
    is_json = output == "json"
    try:
        say = functools.partial(click.echo, err=is_json)
        verdict = asyncio.run(
            _until_terminated(run(folder, seconds=seconds, seed=seed, say=say, is_watched=not is_json))
        )
    except StartError as error:
        keep = True
        click.echo(json.dumps({"error": str(error)}) if is_json else f"error: {error}", err=True)
        raise SystemExit(1) from None
    except KeyboardInterrupt:
        click.echo("stopped", err=True)
        raise SystemExit(130) from None
    else:
        keep = keep or not verdict.has_passed
        _report(verdict, output, seed)
        raise SystemExit(0 if verdict.has_passed else 1)
    finally:
        if keep:
            click.echo(f"data and logs are in {folder}", err=True)
        else:
            shutil.rmtree(folder, ignore_errors=True)


async def _until_terminated(demo: Awaitable[Verdict]) -> Verdict:
    """Runs the demo. On SIGTERM or SIGHUP it stops the nodes and raises `SystemExit`, so that the folder is removed."""
    task = asyncio.ensure_future(demo)
    received: list[int] = []

    def end(number: int) -> None:
        if not received:  # a second cancellation would interrupt the stopping of the nodes
            received.append(number)
            task.cancel()

    with handling_signals(asyncio.get_running_loop(), termination_signals(), end):
        try:
            return await task
        except asyncio.CancelledError:
            if received:
                raise SystemExit(128 + received[0]) from None
            raise


def _report(verdict: Verdict, output: str, seed: int) -> None:
    if output == "json":
        click.echo(json.dumps(verdict.line()))
        return
    for line in verdict.lost[:LOST_SHOWN_MAX]:
        click.echo(f"LOST {line}")
    if len(verdict.lost) > LOST_SHOWN_MAX:
        click.echo(f"LOST {len(verdict.lost) - LOST_SHOWN_MAX} more")
    click.echo(
        f"{verdict.calls} calls: {verdict.acknowledged} acknowledged, {verdict.unknown} unknown, "
        f"{verdict.refused} refused (seed {seed})"
    )
    if verdict.converged:
        click.echo(f"all {verdict.nodes} nodes held equal bytes {verdict.convergence_s:.2f} s after the last call")
    else:
        click.echo(f"the nodes still differed {verdict.convergence_s:.0f} s after the last call")
    conclusion = "every acknowledged update is on every node" if verdict.has_passed else "a promise was broken"
    click.echo(f"{verdict.restarted} node killed and restarted; {conclusion}")

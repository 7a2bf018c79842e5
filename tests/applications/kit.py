"""Runs applications on the test kit of whichever release is in the working directory; see `comparison.Release`.

It writes the features that the release lacks, and then a history for each application that it reads, all as pickles.
"""

import asyncio
import contextlib
import inspect
import logging
import pickle  # noqa: TID251 - only through a pipe to the parent process
import sys
from datetime import UTC, datetime

from crdtmesh.sdk import Client, Context, System
from crdtmesh.testing import ActorTestKit
from tests.applications.driver import Driver
from tests.applications.handlers import system_of
from tests.applications.history import History
from tests.applications.program import Application


def missing_features() -> set[str]:
    options = {*inspect.signature(System.actor).parameters, *inspect.signature(Client.retry_calls).parameters}
    return {"concurrent", "ttl", "force", "delete"} - options - set(dir(Context))


async def play(application: Application) -> History:
    driver = Driver(application)
    system = system_of(driver, application.actors, "n1", "kit")
    async with ActorTestKit.running(system, now=datetime(2030, 1, 1, tzinfo=UTC), timeout=120) as kit:
        driver.begin(kit)
        await driver.play(is_late=False)
        await driver.play(is_late=True)
    return driver.history


def main() -> None:
    logging.disable()
    reply: object = missing_features()
    with contextlib.suppress(EOFError):
        while True:
            pickle.dump(reply, sys.stdout.buffer)
            sys.stdout.flush()
            reply = asyncio.run(play(pickle.load(sys.stdin.buffer)))


if __name__ == "__main__":
    main()

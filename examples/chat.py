"""A chat room with presence: a call whose result is streamed as the state changes, and a topic for messages.

    crdtmesh up --system chat --actors examples.chat:system
    python -m examples.chat ann
    crdtmesh invoke chat/room people
    crdtmesh invoke chat/room say hello

The second command runs until it is interrupted. While it runs, every node lists that user as present. The node calls
`enter` before the first result, and `leave` when the client disconnects, even if its process was killed.
"""

import asyncio
import contextlib
import os
import sys

from crdtmesh.sdk import Client, Context, ORSet, System, action

system = System("chat")


@system.actor("room", state=ORSet)
class Room:
    """Tracks who is present."""

    @action
    def enter(self, ctx: Context[ORSet[str]], name: str = "somebody") -> None:
        """Adds a user to the room."""
        ctx.state.add(name)

    @action
    def leave(self, ctx: Context[ORSet[str]], name: str = "somebody") -> None:
        """Removes a user from the room."""
        ctx.state.discard(name)

    @action
    def people(self, ctx: Context[ORSet[str]], name: str = "somebody") -> list[str]:
        """Returns the users in the room."""
        return sorted(ctx.state)

    @action
    def say(self, ctx: Context[ORSet[str]], text: str) -> None:
        """Broadcasts a message to all subscribed actors and clients."""
        ctx.broadcast("lobby", text)


async def visit(client: Client, name: str) -> None:
    """Prints the chat messages, and the list of users whenever it changes."""

    async def look() -> None:
        answers = client.answers("chat", "room", "people", name, on_open="enter", on_cancel="leave")
        async with contextlib.aclosing(answers) as seen:
            async for people in seen:
                print("here:", ", ".join(people), flush=True)

    async def listen() -> None:
        async with contextlib.aclosing(client.subscribe("chat", "lobby")) as messages:
            async for message in messages:
                print("said:", message.value, flush=True)

    async with asyncio.TaskGroup() as both:
        both.create_task(look())
        both.create_task(listen())


async def main() -> None:
    """Visits the room under the name on the command line."""
    async with Client(os.environ.get("CRDTMESH_ENDPOINT", "127.0.0.1:9980")) as client:
        await visit(client, sys.argv[1])


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m examples.chat NAME")
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main())

"""The context that handlers get: that of `sdk.actors`, with the clients of their host."""

from crdtmesh.sdk.actors.context import context
from crdtmesh.sdk.values.type_variables import StateT
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.host.surroundings import Surroundings
lazy from crdtmesh.sdk.sync import Client as BlockingClient


class Context(context.Context[StateT]):
    """The context of a turn, which is one execution of an action.

    Attributes:
        state: the actor's state at the start of the turn; None for a stateless actor. It is a CRDT object or, for
            opaque state, an object of the declared class, which may be changed in place or replaced. It is valid until
            the handler returns. Its changes are committed atomically if the handler returns, and discarded if it
            raises.
        tags: strings that are stored and committed with an opaque state; empty for other actors.
        ref: the actor that is running, which matters if one class declares several actors.
        action: name of the action.
        metadata: the metadata that the caller sent.
        caller: the calling actor; None if the caller is not an actor.
        shutdown: set when the host or its node begins to shut down; None outside of a host.
    """

    __slots__ = ()

    surroundings: Surroundings | None

    @property
    def client(self) -> Client:
        """A client of this host's node, for an `async` action: `await ctx.client.instances("shop", parent="order")`.

        All handlers share it, and the host closes it. Its calls are not part of the turn: they take effect at once,
        are repeated by a retry, and are not checked for deadlocks. So call other actors through `actor` or `effect`.

        Raises:
            RuntimeError: the action is not `async`, or runs in a test without a node.
        """
        surroundings = self._of_host()
        if self.calls is None:
            advice = "declare it by `async def`, or use ctx.blocking_client in a synchronous job or concurrent actor"
            raise RuntimeError(f"action {self.action}: only an async action can use ctx.client; {advice}")
        return surroundings.client()

    @property
    def blocking_client(self) -> BlockingClient:
        """Like `client`, with methods that block. It is for a handler that runs in a thread.

        That is a synchronous job, a synchronous action of a concurrent actor, or a thread that a handler has started.

        Raises:
            RuntimeError: the action runs in a test without a node. A call raises it on the host's event loop.
        """
        return self._of_host().blocking_client()

    def _of_host(self) -> Surroundings:
        if self.surroundings is None:
            raise RuntimeError("a handler's client needs a node; in a test, use ActorTestKit.running")
        return self.surroundings

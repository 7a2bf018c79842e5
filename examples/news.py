"""A newsroom with publish/subscribe: one actor publishes to a topic, and subscribers on any node are called.

    crdtmesh up --system news --actors examples.news:system
    crdtmesh invoke news/desk publish '{"topic": "sports", "text": "2:1"}'
    crdtmesh invoke news/archive read
    crdtmesh invoke news/sports-page read

A subscriber does not have to be called first. It receives messages as long as some node hosts it.
"""

from crdtmesh.sdk import Context, ORSet, System, action, listens

system = System("news")


@system.actor("desk")
class Desk:
    """Publishes the news."""

    @action
    def publish(self, ctx: Context, topic: str, text: str) -> None:
        """Sends the text to all subscribers of the topic."""
        ctx.broadcast(topic, text)


class Reader:
    """Base class of both subscribers."""

    @action
    def read(self, ctx: Context[ORSet[str]]) -> list[str]:
        """Returns all received texts in alphabetical order."""
        return sorted(ctx.state)


@system.actor("sports-page", state=ORSet, channels=["sports"])
class Page(Reader):
    """Subscribes to one topic, with the default action `receive`."""

    @action
    def receive(self, ctx: Context[ORSet[str]], text: str) -> None:
        """Stores a text."""
        ctx.state.add(text)


@system.actor("archive", state=ORSet)
class Archive(Reader):
    """Subscribes to several topics, with a custom action."""

    @listens("sports", "weather")
    def keep(self, ctx: Context[ORSet[str]], text: str) -> None:
        """Stores a text."""
        ctx.state.add(text)

"""A pytest plugin that makes the SDK stricter, as a well-meant change might: actors must have a state."""

from crdtmesh.sdk import System

_actor = System.actor


def actor(self, *arguments, **options):
    if options.get("state") is None:
        raise ValueError("an actor needs a state")
    return _actor(self, *arguments, **options)


def pytest_collection_finish():
    System.actor = actor

"""A pytest plugin that makes the SDK stricter, as a well-meant change might: a delay must be a `timedelta`."""

from crdtmesh.sdk import Context

_effect = Context.effect


def effect(self, *arguments, **options):
    if isinstance(options.get("delay"), int | float):
        raise TypeError("delay: expected a timedelta")
    return _effect(self, *arguments, **options)


Context.effect = effect

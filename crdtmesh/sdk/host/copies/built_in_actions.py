"""The actions that a host has for every single-writer state: the read of an outdated state, and its migration."""

from typing import Any

from crdtmesh.common.call_metadata import MIGRATE_ACTION, READ_ACTIONS
from crdtmesh.common.dropped_fields import field_steps, selects
from crdtmesh.sdk.actors.binding import Signature
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.system import ActionSpec, System
from crdtmesh.sdk.host.copies.hosted_actor import HostedActor
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.stored_states.stored_fields import StoredField


def state_formats(system: System) -> dict[str, str]:
    """Returns the format of each state that has a class, by actor; see `crdtmesh.common.state_formats`."""
    found = {}
    for name, spec in system.actors.items():
        if isinstance(spec.state, OpaqueType):
            found[name] = spec.state.reader.declaration()
        elif spec.state is not None and isinstance(of := getattr(spec.state, "of", None), OpaqueType):
            found[name] = of.reader.declaration(is_collection=spec.state.type_name in ("LWWMap", "MVRegister"))
    return found


def built_in_action(record: HostedActor, name: str) -> ActionSpec | None:
    """Returns a built-in action of one actor, or None if it has none of that name."""

    def read(self: object, ctx: Context[Any], argument: Any = None) -> Any:
        del self, ctx, argument
        assert record.opaque is not None
        return record.opaque.presented()

    def migrate(self: object, ctx: Context[Any], drop: list[str], dry_run: bool) -> dict[str, Any]:
        del self, ctx
        assert record.opaque is not None
        selected, dropped = list(map(field_steps, drop)), set()

        def is_dropped(field: StoredField) -> bool:
            is_selected = any(selects(steps, field.full_path) for steps in selected)
            if is_selected:
                dropped.add(".".join(field.path))
            return is_selected

        is_changed = record.opaque.migrate(is_dropped, is_dry_run=dry_run)
        return {"changed": is_changed, "dropped": sorted(dropped)}

    if record.opaque is None or not (name == MIGRATE_ACTION or name in READ_ACTIONS):
        return None
    call: Any = migrate if name == MIGRATE_ACTION else read
    if name not in _SIGNATURES:
        _SIGNATURES[name] = Signature.of(call, name)
    return ActionSpec(name=name, signature=_SIGNATURES[name], call=call, is_async=False)


# Parsed once, because that costs more than the turn.
_SIGNATURES: dict[str, Signature] = {}

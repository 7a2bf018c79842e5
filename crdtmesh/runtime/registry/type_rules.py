"""Assigns CRDT types to actors by name pattern, for Spawn's SDKs, which have no field to declare a type."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from crdtmesh.runtime.definition import STATE_TYPE_PREFIX, ActorDefinition, StateKind


class TypeRules:
    """Rules that give a CRDT state to actors whose hosts declare an opaque state.

    Args:
        rules: pairs of a pattern and a type name. The first match wins. `*` matches any characters and `?` matches one.
            A pattern with a slash is matched against `SYSTEM/ACTOR`, any other against the actor's name. Instances are
            matched by the name of their template.
    """

    def __init__(self, rules: Sequence[tuple[str, str]]) -> None:
        self._rules: Final = [(_compiled(pattern), "/" in pattern, type_name) for pattern, type_name in rules]

    def applied(self, definitions: Sequence[ActorDefinition]) -> Sequence[ActorDefinition]:
        """Returns the definitions with the rules applied. A type that a host declares itself is not overridden."""
        return [self._applied(definition) for definition in definitions] if self._rules else definitions

    def _applied(self, definition: ActorDefinition) -> ActorDefinition:
        if definition.state is not StateKind.OPAQUE:
            return definition
        system, name, _ = definition.address
        for pattern, is_whole, type_name in self._rules:
            if pattern.fullmatch(f"{system}/{name}" if is_whole else name):
                return replace(definition, state_type=STATE_TYPE_PREFIX + type_name)
        return definition


def _compiled(pattern: str) -> re.Pattern[str]:
    return re.compile(re.escape(pattern).replace(r"\*", ".*").replace(r"\?", "."), re.DOTALL)

"""Conditions in a resource's status, and the Events that report their changes."""

import contextlib
import datetime as dt
import logging
from collections.abc import Sequence
from typing import Final, NamedTuple

from crdtmesh.controller import names
from crdtmesh.controller.api import Api, ApiError
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.names import Json
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# The API server's limit for an Event's message.
MESSAGE_CHARS_MAX: Final = 1_024

# Reasons of a false condition that are part of normal operation, and therefore no warning.
PROGRESSING: Final = "Progressing"
DELETING: Final = "Deleting"


class Condition(NamedTuple):
    """One entry of `status.conditions`."""

    kind: str
    is_true: bool
    reason: str
    message: str = ""

    @property
    def is_problem(self) -> bool:
        """Whether the condition should be reported as a warning."""
        return not self.is_true and self.reason not in (PROGRESSING, DELETING)


def ready(waiting: str = "", reason: str = PROGRESSING) -> Condition:
    """Returns the condition `Ready`, which is true if nothing is waited for."""
    return Condition("Ready", False, reason, waiting) if waiting else Condition("Ready", True, "Ready")


def conditions_of(rejection: Rejected | None, ignored: Sequence[str], readiness: Condition) -> list[Condition]:
    """Returns `Accepted`, `FullySupported` and `Ready`. For a rejected resource: `Accepted` and `Ready`, both false."""
    if rejection is not None:
        return [Condition("Accepted", False, rejection.reason, str(rejection)), ready(str(rejection), rejection.reason)]
    supported = Condition("FullySupported", True, "FullySupported")
    if ignored:
        supported = Condition("FullySupported", False, "FieldsIgnored", f"ignored: {'; '.join(ignored)}")
    return [Condition("Accepted", True, "Accepted"), supported, readiness]


def next_status(resource: Json, conditions: Sequence[Condition], fields: Json, *, now: dt.datetime) -> Json:
    """Returns a resource's status. A condition keeps its transition time while its truth value stays."""
    before = {each["type"]: each for each in resource.get("status", {}).get("conditions", ())}
    generation = resource["metadata"]["generation"]
    entries = []
    for condition in conditions:
        old, status = before.get(condition.kind, {}), str(condition.is_true)
        entries.append(
            {
                "type": condition.kind,
                "status": status,
                "reason": condition.reason,
                "message": condition.message[:MESSAGE_CHARS_MAX],
                "observedGeneration": generation,
                "lastTransitionTime": old["lastTransitionTime"] if old.get("status") == status else _timestamp(now),
            }
        )
    return {**fields, "observedGeneration": generation, "conditions": entries}


async def report(api: Api, resource: Json, conditions: Sequence[Condition], **fields: object) -> None:
    """Writes a resource's status if it has changed, and a warning Event for each new problem."""
    before = resource.get("status", {})
    status = next_status(resource, conditions, fields, now=dt.datetime.now(dt.UTC))
    if all(before.get(key) == value for key, value in status.items()):
        return
    known = {(each["reason"], each["message"]) for each in before.get("conditions", ())}
    problems = {(each.reason, each.message[:MESSAGE_CHARS_MAX]) for each in conditions if each.is_problem}
    for reason, message in sorted(problems - known):
        await event(api, resource, reason, message, is_warning=True)
    try:
        resource.update(await api.patch(resource, {"status": status}, subresource="status"))
    except ApiError as error:
        if error.status != 404:
            raise


async def event(api: Api, resource: Json, reason: str, message: str, *, is_warning: bool = False) -> None:
    """Logs a message and records it as an Event. A failure to record the Event is ignored."""
    metadata, now = resource["metadata"], _timestamp(dt.datetime.now(dt.UTC))
    subject = f"{resource['kind']}/{metadata['name']}"
    logs.event(_LOG, logging.INFO, "controller.event", resource=subject, reason=reason, text=message)
    target = {"apiVersion": names.API_VERSION, "kind": resource["kind"], "name": metadata["name"]}
    with contextlib.suppress(ApiError):
        await api.create(
            {
                "apiVersion": "v1",
                "kind": "Event",
                # Events of cluster-wide objects belong in the default namespace.
                "metadata": {"generateName": f"{metadata['name'][:52].rstrip('.')}-", "namespace": "default"},
                "involvedObject": {**target, "uid": metadata["uid"]},
                "type": "Warning" if is_warning else "Normal",
                "reason": reason,
                "message": message[:MESSAGE_CHARS_MAX],
                "source": {"component": "crdtmesh-controller"},
                "firstTimestamp": now,
                "lastTimestamp": now,
                "count": 1,
            }
        )


def _timestamp(time: dt.datetime) -> str:
    return f"{time:%Y-%m-%dT%H:%M:%SZ}"

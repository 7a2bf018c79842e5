"""One cron schedule, and its stored format."""

from collections.abc import Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import EXPIRES_METADATA, TICK_METADATA
from crdtmesh.common.cron_times import CronInvalid, CronTimes, parse_stored_cron
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core import values
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE, ActorDefinition
from crdtmesh.runtime.durable.schedules.cron_progress import (
    CRON_MARK,
    tick_name,
)
from crdtmesh.runtime.messages import NOOP_URL
from crdtmesh.runtime.state.durable_calls import NOTHING, CallDetails, CallKind, DurableCall, stored_call

_NAME_BYTES: Final = 12


class CronSchedule(NamedTuple):
    """A stored cron schedule, which makes a call at each of its due times (*occurrences*).

    Attributes:
        actor, action, type_url, payload, metadata: the call that each occurrence makes.
        times: the cron expression and its zone.
        by: the name of the caller that created it; empty if its actor declares it.
        last_ms: the time after which the next occurrence is due, in Unix milliseconds. The stored value always has the
            schedule's creation time here, because progress is stored separately (`cron_progress`).
    """

    actor: ActorAddress
    action: str
    times: CronTimes
    type_url: str = NOOP_URL
    payload: bytes = b""
    metadata: Mapping[str, str] = {}
    by: str = ""
    last_ms: int = 0

    @property
    def key(self) -> EntryKey:
        """The entry that holds the schedule."""
        named = "\0".join((self.action, *self.times))
        name = blake2b(named.encode(), digest_size=_NAME_BYTES).hexdigest()
        return EntryKey(self.actor.system, f"{state_key(self.actor)}{CRON_MARK}{name}", OPAQUE_TYPE)

    @property
    def value(self) -> bytes:
        """The schedule's stored value, which `schedule_from` reads.

        It is stored as one byte string, because it is compared and copied far more often than it is decoded.
        """
        return values.encode(
            [
                *([*self.actor], self.action, [*self.times], self.type_url, self.payload, {**self.metadata}),
                *(self.by, self.last_ms),
            ]
        )

    def calls_like(self, other: CronSchedule) -> bool:
        """Returns whether another schedule passes the same argument. Metadata is ignored, as it may hold a trace id."""
        return (self.type_url, self.payload) == (other.type_url, other.payload)

    def next_ms(self) -> int | None:
        """Returns the next occurrence, in Unix milliseconds; None if there is none."""
        return self.times.after(self.last_ms)

    def call(self, tick_ms: int, notes: Mapping[str, values.PlainValue] = NOTHING.notes) -> DurableCall:
        """Returns the durable call that the schedule makes for its occurrence at `tick_ms`."""
        name = tick_name(self.key, tick_ms)
        metadata = {**self.metadata, OPERATION_METADATA: name, TICK_METADATA: self.times.text(tick_ms)}
        about = CallDetails(CallKind.SCHEDULE, self.by, notes)
        call = stored_call(self.actor, self.action, self.type_url, self.payload, metadata, self.actor, about)
        return DurableCall(tick_ms, name, values.encode(call))


def declared_schedules(definition: ActorDefinition, since_ms: int) -> dict[EntryKey, CronSchedule]:
    """Returns the schedules that an actor's code declares, by key. Their first occurrences follow `since_ms`."""
    terms = {(action, times): {EXPIRES_METADATA: str(ms)} for action, times, ms in definition.cron_expiries}
    schedules = [
        CronSchedule(definition.address, action, times, metadata=terms.get((action, times), {}), last_ms=since_ms)
        for action, times in definition.crons
    ]
    return {schedule.key: schedule for schedule in schedules}


def schedule_from(value: bytes) -> CronSchedule:
    """Decodes a stored schedule.

    Raises:
        CronInvalid: this node cannot read it now, for example because it cannot load the zone.
    """
    match values.decode(value):
        case (
            (str(system), str(name), str(parent)),
            str(action),
            (str(expression), str(zone)),
            str(type_url),
            bytes(payload),
            Mapping() as metadata,
            str(by),
            int(last_ms),
        ):
            actor = ActorAddress(system, name, parent)
            texts = {str(label): str(text) for label, text in metadata.items()}
            times = parse_stored_cron(expression, zone)
            return CronSchedule(actor, action, times, type_url, payload, texts, by, last_ms)
    raise CronInvalid("the schedule has an unknown format")

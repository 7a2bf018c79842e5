"""A node's decoded copies of cron schedules and their progress, and the rule for which stored times it trusts."""

from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.schedules.cron_progress import CronProgress
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule

AHEAD_MS_MAX: Final = 3 * 3_600_000
"""How far in the future the stored time of a cron schedule's last run may be and still be trusted.

If the clock is set back by less than this, the schedule waits, so no occurrence runs twice. After a larger step, the
stored time is taken to come from a wrong clock, and the schedule continues from the present time.
"""


def is_ahead(time_ms: int, now_ms: int) -> bool:
    """Whether a stored time is so far in the future that a wrong clock must have written it."""
    return now_ms > 0 and time_ms > now_ms + AHEAD_MS_MAX  # `now_ms` is 0 while the runtime is constructed


class CachedSchedule:
    """A cron schedule as this node last read it.

    Attributes:
        value: the stored bytes.
        schedule: the decoded schedule, with `last_ms` advanced to its last handled due time.
        created_ms: the stored time of its creation.
        reset_ms: when this node noticed that the stored creation time or progress is more than `AHEAD_MS_MAX` in the
            future. This time is used in place of the wrong time. 0 if both stored times are plausible.
        due_ms: its next occurrence.
    """

    __slots__ = ("created_ms", "due_ms", "reset_ms", "schedule", "value")

    def __init__(self, value: bytes, schedule: CronSchedule) -> None:
        self.value = value
        self.schedule = schedule
        self.created_ms = schedule.last_ms
        self.due_ms = self.reset_ms = 0

    def last_ms(self, taken: CronProgress, now_ms: int) -> int:
        """Returns the time after which the next run is due. Stored times from a wrong clock are ignored."""
        times = [self.created_ms, taken.last_ms]
        if 0 < taken.last_ms <= now_ms < self.created_ms:
            # The creation time came from a clock that was ahead, and the schedule has run since. Ignore that time, or
            # it would pause the schedule.
            times = [taken.last_ms]
        valid = [each for each in times if not is_ahead(each, now_ms)]
        self.reset_ms = 0 if valid == times else min(self.reset_ms or now_ms, now_ms)
        return max([*valid, self.reset_ms])

    def resume_ms(self, taken: CronProgress, now_ms: int) -> int:
        """Like `last_ms`, but later if this node's rules of the zone put the last occurrence at a later instant."""
        last_ms = self.last_ms(taken, now_ms)
        return self.schedule.times.resume_ms(last_ms, taken.offset_s) if 0 < last_ms == taken.last_ms else last_ms


class CachedBucket:
    """The local copy of a *bucket*, the register that holds the progress of many schedules.

    Its dicts identify a schedule by the hash from `name_in_bucket`.

    Attributes:
        taken: the stored progress.
        schedules: the keys of the existing schedules.
        ended: the progress of removed schedules, which the next write of the register deletes.
        due: the keys of the schedules with a due occurrence. A dict keeps their order.
        recheck_ns: when this node next checks whether it has to claim the occurrences that it has left to another node.
        unoffered_ns: since when no node has had a host for the bucket's actor; None if one has.
    """

    __slots__ = ("due", "ended", "recheck_ns", "schedules", "taken", "unoffered_ns")

    def __init__(self) -> None:
        self.taken: dict[bytes, CronProgress] = {}
        self.schedules: dict[bytes, EntryKey] = {}
        self.ended: dict[bytes, CronProgress] = {}
        self.due: dict[EntryKey, None] = {}
        self.recheck_ns = 0
        self.unoffered_ns: int | None = None

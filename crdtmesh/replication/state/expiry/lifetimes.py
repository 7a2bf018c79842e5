"""Applies the ttl of a template to the states of its instances, as an expiry of their entries (`expiry`).

Each change of such a state stores a `Lifetime` in the same event: in the value if that is written under a ballot, and
otherwise in the companion entry for expiry times. Only a change does, so a new ttl ends no instance by itself.

The user did not choose these entries one by one, so in doubt they stay:

- A node that does not know the clocks of a majority may be behind, so it stores an *undated* lifetime, which never
  ends. So does every node while a member cannot renew lifetimes. The runtime dates it once that is over.
- The voters' median clock decides when a state has expired, and only a node that has a majority acts on it.
- A write normally starts from an empty value if the entry is hidden. Until this node has caught up with every voter,
  it continues the state instead, because one of them may have changed it.
- Once a template has no ttl, the times in companion entries are *obsolete*. A node that has not received such a time
  changes the state without replacing it, so the state may be in use. The runtime lifts these times.

`runtime.durable.expiry.instance_expiry` ends an instance once its state is gone.
"""

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.core import values
from crdtmesh.replication.agreement.lifetime import EXEMPT, UNLIMITED, Lifetime, lifetime_of
from crdtmesh.replication.agreement.registers import REGISTER_TYPE, current_state, embedded_lifetime
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.expiry.expiry import (
    GRACE_MS,
    NO_EXPIRY_MS,
    TAKEOVER_MS,
    Expiry,
    expiry_key,
    explicit_ms,
)
from crdtmesh.replication.state.shards.systems import Systems

# How soon an expired state is checked again while this node is catching up, which takes a few round trips.
_CATCH_UP_MS: Final = 200


class Voters(Protocol):
    """What this node knows of the other voters; see `quorum.lease.lease`."""

    def agreed_ms(self, wall_ms: int) -> int:
        """Converts a reading of the local wall clock to the median of the voters' clocks."""

    def upper_bound_ms(self, wall_ms: int) -> int | None:
        """Returns a time that is not behind, or None if too few voters' clocks are known."""

    def has_majority(self) -> bool | None:
        """Whether this node has the writes and clocks of a majority; None while it is asking for them."""

    def has_heard_all(self) -> bool:
        """Whether this node has fetched the writes of all voters since their links came up, and all still answer."""

    def has_just_healed(self) -> bool:
        """Whether all voters are linked, but for so short a time that their hosts may still be unknown."""


class Lifetimes:
    """Decides when the states of instances expire.

    Attributes:
        ttls: the ttl of each template that has a host on a live node, or 0 if it has none. The key is that of the
            template's own state. See `declare`.
        is_supported: returns whether the stored lifetimes can be trusted; until then nothing expires. The runtime sets
            it, because it first lifts those that an earlier release has not renewed.
        restart_listeners: called with each expired entry that is emptied for a write. They must not change the replica.
    """

    def __init__(self, systems: Systems, expiry: Expiry, voters: Voters) -> None:
        self._systems = systems
        self._expiry = expiry
        self._voters = voters
        self.ttls: Mapping[EntryKey, int] = {}
        self._last_ttls: dict[EntryKey, int] = {}
        self.is_supported: Callable[[], bool] = lambda: False
        self.restart_listeners: Final[list[Callable[[EntryKey], None]]] = []
        expiry.delay_ms = self.delay_ms

    def declare(self, ttls: Mapping[EntryKey, int]) -> None:
        """Replaces `ttls`, because hosts have come or gone."""
        self.ttls = ttls
        self._last_ttls.update(ttls)

    def hold_values(self, is_needed: Callable[[EntryKey, int], bool], *, on_held: Callable[[EntryKey], None]) -> None:
        """Sets the function that says whether a hidden register must stay, because a retry needs its records.

        `on_held` is called each time that this postpones a removal.
        """

        def holds(state: EntryKey, wall_ms: int) -> bool:
            is_held = is_needed(state, wall_ms)
            if is_held:
                on_held(state)
            return is_held

        self._expiry.is_needed = holds

    def watch_ends(self, *, on_hidden: Callable[[EntryKey], None], on_removed: Callable[[EntryKey], None]) -> None:
        """Reports each instance's state that becomes hidden, or that any node removes because it has expired.

        The functions are called during the change, so they must not use the replica.
        """

        def hidden(state: EntryKey) -> None:
            if INSTANCE_SEPARATOR in state.key:
                on_hidden(state)

        def time_replaced(state: EntryKey, expires_ms: int) -> None:
            entry = self._systems.entry(state) if INSTANCE_SEPARATOR in state.key else None
            if entry is None or not (entry.is_bottom or entry.open_snapshot is not None):
                return
            wall_ms = self._expiry.wall_ms
            has_passed = expires_ms <= max(wall_ms, self._voters.agreed_ms(wall_ms)) + GRACE_MS
            if has_passed and (entry.is_bottom or _was_emptied_during_turn(entry)):
                on_removed(state)

        self._expiry.on_hidden = hidden
        self._expiry.on_time_replaced = time_replaced

    def ttl_of(self, state: EntryKey) -> int | None:
        """Returns the ttl of a state's template: 0 if it has none, and None if the template is unknown."""
        return _ttl_in(self.ttls, state)

    def last_ttl_of(self, state: EntryKey) -> int:
        """Returns the ttl that a state's template had when this node last knew of a host, or 0."""
        return _ttl_in(self._last_ttls, state) or 0

    def of(self, state: EntryKey) -> Lifetime | None:
        """Returns the lifetime of an entry, or None if its template's ttl does not govern it."""
        if INSTANCE_SEPARATOR not in state.key:
            return None
        embedded = self._embedded(state)
        if embedded is None or embedded.is_undated:  # it is dated in the companion entry, which needs no ballot
            return self.in_companion(state) or embedded
        return embedded

    def _embedded(self, state: EntryKey) -> Lifetime | None:
        entry = self._systems.peek(state) if state.type_name == REGISTER_TYPE else None
        return None if entry is None else embedded_lifetime(current_state(entry.store))

    def in_companion(self, state: EntryKey) -> Lifetime | None:
        """Returns the longest of the concurrent lifetimes in the companion entry for a state's expiry time."""
        return max(self._concurrent(state), key=_length, default=None)

    def _concurrent(self, state: EntryKey) -> list[Lifetime]:
        companion = self._systems.peek(expiry_key(state))
        if companion is None:
            return []
        found = [lifetime_of(values.decode(canonical)) for canonical in companion.store.values()]
        return [each for each in found if each is not None]

    def is_obsolete(self, state: EntryKey) -> bool:
        """Whether a companion entry still holds a time for a state whose template has lost its ttl."""
        lifetime = self.of(state) if self.ttl_of(state) == 0 else None
        return lifetime is not None and lifetime.until_ms > 0 and lifetime != self._embedded(state)

    def start_ms(self, wall_ms: int) -> int | None:
        """Returns the time from which a ttl that begins now counts, or None if it must stay undated."""
        return self._voters.upper_bound_ms(wall_ms) if self.is_supported() else None

    def dated(self, state: EntryKey, undated: Lifetime, *, wall_ms: int) -> Lifetime:
        """Returns the lifetime that replaces an undated or obsolete one. It is unchanged if `start_ms` is unknown.

        The writer may have missed a release, so the template's present ttl applies if it is longer.
        """
        start_ms, template_ms = self.start_ms(wall_ms), self.ttl_of(state)
        if start_ms is None:
            return undated
        if template_ms == 0:
            return UNLIMITED
        ttl_ms = max(undated.ttl_ms, template_ms or 0)
        replaced = [explicit_ms(self._systems.peek(expiry_key(state))), *[e.until_ms for e in self._concurrent(state)]]
        return Lifetime(max(start_ms + ttl_ms, *replaced), ttl_ms, False)

    def after_change(
        self, state: EntryKey, before: Lifetime | None, *, ttl_ms: int | None, until_ms: int = 0, wall_ms: int
    ) -> Lifetime | None:
        """Returns the lifetime to store with a change of a state, or None if the template's ttl does not apply.

        Args:
            before: the state's present lifetime.
            ttl_ms: the explicit ttl of the update, if any.
            until_ms: the explicit expiry time that is embedded in the state, if any.
        """
        template_ms = self.ttl_of(state)
        if template_ms is None:  # its hosts may be behind a partition, and may have stored a time there
            template_ms = self.last_ttl_of(state) if before is None else before.ttl_ms
        if before is None and not template_ms:
            return None
        if ttl_ms is not None:
            return EXEMPT if ttl_ms == NO_EXPIRY_MS else None
        if self._expiry.rule_ms(state) is not None:
            return None
        if before is not None and before.is_exempt:
            return EXEMPT
        if not template_ms:
            return UNLIMITED
        start_ms = self.start_ms(wall_ms)
        end_ms = (start_ms or wall_ms) + template_ms
        if before is not None and before.ttl_ms == template_ms:  # the clocks differ within their tolerance
            end_ms = max(end_ms, before.until_ms)
        if end_ms <= max(until_ms, explicit_ms(self._systems.peek(expiry_key(state)))):
            return None
        return Lifetime(0 if start_ms is None else end_ms, template_ms, False)

    def delay_ms(self, state: EntryKey) -> int:
        """Returns how much longer an entry must stay although its time has passed by the local clock; usually 0."""
        lifetime = self.of(state)
        if lifetime is None:
            return 0
        if not lifetime.until_ms and lifetime == self._embedded(state):  # the time is from a concurrent write
            return TAKEOVER_MS
        if self.is_obsolete(state):
            return TAKEOVER_MS
        has_majority = self._voters.has_majority()
        if has_majority is None or self._awaits_declarations(state):
            return _CATCH_UP_MS
        if not (has_majority and self.is_supported()):
            return TAKEOVER_MS
        wall_ms = self._expiry.wall_ms
        return max(0, lifetime.until_ms - min(wall_ms, self._voters.agreed_ms(wall_ms)))

    def _awaits_declarations(self, state: EntryKey) -> bool:
        """Whether a removal must wait, because a voter that has just returned may have a host without the ttl."""
        entry = self._systems.entry(state) if self._voters.has_just_healed() else None
        return entry is not None and entry.is_hidden

    def may_be_in_use(self, state: EntryKey) -> bool:
        """Whether a hidden state may have a change that its lifetime does not show, or that has not arrived."""
        return self.is_obsolete(state) or self._voters.has_just_healed() or not self._voters.has_heard_all()


def _was_emptied_during_turn(entry: Entry) -> bool:
    """Whether nothing is left of what a running turn sees. A peer's removal may arrive together with its next write."""
    view, dots = entry.open_snapshot, entry.data_type.dots
    return view is not None and view.is_detached and set(dots(view.store)).isdisjoint(dots(entry.store))


def _ttl_in(ttls: Mapping[EntryKey, int], state: EntryKey) -> int | None:
    template, separator, _ = state.key.partition(INSTANCE_SEPARATOR)
    if not separator or SEPARATOR in state.key:  # a companion entry may have the type of the state
        return None
    return ttls.get(EntryKey(state.system, template, state.type_name))


def _length(lifetime: Lifetime) -> tuple[bool, bool, bool, int, int]:
    return lifetime.is_exempt, lifetime == UNLIMITED, lifetime.is_undated, lifetime.until_ms, lifetime.ttl_ms

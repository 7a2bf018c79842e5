"""The decorators that make a method an action, a timer, a subscriber or a projection."""

import inspect
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any, Concatenate, Final, NamedTuple, ParamSpec, TypeVar, overload

from crdtmesh.common.cron_times import CronInvalid, CronTimes, parse_cron
from crdtmesh.common.durations import Duration, expires_ms, seconds
from crdtmesh.common.rates import parse_rate
from crdtmesh.sdk.actors.retry import Retry
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.stored_states.evolution import earlier_names
from crdtmesh.wire.tags import LIMIT_MAX
lazy from crdtmesh.sdk.actors.typed_actions import Action, NamedAction

F = TypeVar("F", bound=Callable[..., Any])
P = ParamSpec("P")
A = TypeVar("A")

_MARKS: Final = "__crdtmesh_marks__"
_DECLARATIONS: Final = "__crdtmesh_declarations__"

PERIOD_S_MAX: Final = 2_147_483.0  # the wire has 31 bits for milliseconds


@dataclass(slots=True)
class Marks:
    """The options that decorators have set on one method.

    Attributes:
        name: the action's name; None for the method's name.
        was: the action's earlier names.
        limit: how many jobs of the action one host runs at once; None for the node's default.
        rate: how often its jobs may start in the whole cluster; None for no limit.
        retry: the retry policy; None for the default.
        timer_ms: the period of its timer; None if it has no timer.
        crons: its cron schedules. Each occurrence runs once in the mesh.
        cron_expiries: the `expires` of those schedules that have one, in milliseconds.
        topics: the topics to which it subscribes.
        follows: the actors or templates whose events it consumes, each with its `from_start` flag.
        followed_as: the method's earlier names, from `@follows(was=...)`.
        is_in_order: durable messages are delivered one at a time, in order.
        prefetch: the most messages that a host holds; 0 for the default.
        has_action: the method has `@action`.
        owners: the actors that have this method as an action.
    """

    name: str | None = None
    was: tuple[str, ...] = ()
    limit: int | None = None
    rate: str | None = None
    retry: Retry | None = None
    timer_ms: int | None = None
    crons: tuple[CronTimes, ...] = ()
    cron_expiries: dict[CronTimes, int] = field(default_factory=dict)
    topics: tuple[str, ...] = ()
    follows: tuple[tuple[str, bool], ...] = ()
    followed_as: tuple[str, ...] = ()
    is_in_order: bool = False
    prefetch: int = 0
    has_action: bool = False
    owners: list[ActionOwner] = field(default_factory=list)


@overload
def action(
    function: Callable[Concatenate[Any, Any, P], Coroutine[Any, Any, A]], /
) -> Action[P, Coroutine[Any, Any, A], A]: ...
@overload
def action(function: Callable[Concatenate[Any, Any, P], A], /) -> Action[P, A, A]: ...
@overload
def action(
    *,
    name: str | None = None,
    limit: int | None = None,
    rate: str | None = None,
    retry: Retry | None = None,
    was: str | Iterable[str] = (),
) -> NamedAction: ...
def action(
    function: Any = None,
    /,
    *,
    name: str | None = None,
    limit: int | None = None,
    rate: str | None = None,
    retry: Retry | None = None,
    was: str | Iterable[str] = (),
) -> Any:
    """Marks a synchronous or `async` method `(self, ctx, ...)` as an action.

    A synchronous action runs on the host's event loop and must not block, except as a job, which gets its own thread.
    The result goes to the caller. An action that yields produces a response stream for a method of a user's gRPC
    service, and each step between two `yield`s is a turn.

    Args:
        function: the method.
        name: the action's name for callers; by default the method's name.
        limit: how many jobs of this action one host runs at once, 16 by default; see `Client.submit`.
        rate: how often jobs of this action start in the whole cluster, retries included: "5/s", "100/m", "1000/h",
            "20/d" or "1/10s". Starts are spread evenly, with a margin of 0.1 s in each period. In a partition each
            side may use the whole rate, and a restart may allow one early start at each node. Calls and messages are
            not limited.
        retry: how it is retried when it fails as a job, a durable call or a subscriber; see `Retry`.
        was: earlier names of the action, which keep working for callers and for queued work.

    Raises:
        DefinitionError: `limit`, `rate`, `retry` or `was` is invalid, or the name is not passed by keyword.
    """
    if isinstance(function, str):
        raise DefinitionError(f"action: pass the name by keyword: @action(name={function!r:.64})")
    if limit is not None and (not hasattr(limit, "__index__") or not 1 <= limit <= LIMIT_MAX):
        raise DefinitionError(f"action: expected limit=1 to {LIMIT_MAX}, got {limit!r:.64}")
    if rate is not None:
        try:
            parse_rate(rate)
        except ValueError as error:
            raise DefinitionError(f"action: {error}") from None
    if retry is not None and not isinstance(retry, Retry):
        raise DefinitionError(f"action: expected retry=Retry(attempts=...), got {retry!r:.64}")

    def mark(method: F) -> F:
        marks = _marks(method)
        marks.name, marks.limit, marks.retry = name, limit, retry
        marks.rate = rate
        marks.has_action = True
        marks.was = earlier_names("action", was)
        return method

    return mark if function is None else mark(function)


@overload
def timer(*, every: Duration) -> Callable[[F], F]: ...
@overload
def timer(*, cron: str, zone: str = "UTC", expires: Duration | None = None) -> Callable[[F], F]: ...
def timer(
    *, every: Any = None, cron: str | None = None, zone: str = "UTC", expires: Duration | None = None
) -> Callable[[F], F]:
    """Makes a method an action that the node calls periodically, without an argument, once the actor is active.

        @timer(cron="0 6 * * *", zone="Europe/Berlin")
        def report(self, ctx): ...

    A timer keeps running while the actor is passivated, and reactivates it. A call is skipped while the previous call
    is still running.

    With `cron`, each occurrence is claimed once in the cluster and runs as a durable call. Of missed occurrences, only
    the latest runs. `crdtmesh calls` lists the schedule.

    Args:
        every: the period, at least 1 ms. A method has one period.
        cron: instead of `every`: minute, hour, day, month and weekday, or a name such as `@daily`. A method may have
            several decorators.
        zone: the time zone of `cron`.
        expires: with `cron`, no attempt starts later than this after an occurrence; it then becomes a dead letter.

    Raises:
        DefinitionError: the period is too short or too long, the expression is invalid or never fires, the zone is
            unknown, both `every` and `cron` are given, or `expires` is out of range or lacks `cron`.
    """
    if cron is not None:
        return _scheduled(every, cron, zone, expires)
    if expires is not None:
        raise DefinitionError("timer: expires= needs cron=, because the calls of every= are not stored")
    try:
        every_s = seconds("every", every)
    except (TypeError, ValueError) as error:
        raise DefinitionError(f"timer: {error}") from None
    if not 0.001 <= every_s <= PERIOD_S_MAX:
        raise DefinitionError(f"timer: expected every=0.001 to {PERIOD_S_MAX:.0f} s, got {every!r:.64}")

    def mark(method: F) -> F:
        marks = _marks(method)
        if marks.timer_ms is not None:
            raise DefinitionError("timer: a method has only one period; declare another method for the second")
        marks.timer_ms = round(every_s * 1_000)
        return method

    return mark


def _scheduled(every: Any, cron: str, zone: str, expires: Duration | None) -> Callable[[F], F]:
    if every is not None:
        raise DefinitionError("timer: expected every= or cron=, got both; put two decorators")
    try:
        times = parse_cron(cron, zone)
        limit_ms = 0 if expires is None else expires_ms(expires)
    except (CronInvalid, TypeError, ValueError) as error:
        raise DefinitionError(f"timer: {error}") from None

    def mark(method: F) -> F:
        marks = _marks(method)
        marks.crons = (times, *marks.crons)
        if limit_ms:
            marks.cron_expiries[times] = limit_ms
        return method

    return mark


def listens(*topics: str, in_order: bool = False, prefetch: int = 0) -> Callable[[F], F]:
    """Subscribes a method to topics: each message runs it as an action. See `Context.broadcast`.

    If an actor has several hosts, one of them gets each message. Durable messages wait while there is no host. If the
    action fails, they are redelivered, by default up to eight times (see `Retry`). An actor with single-writer
    state applies each of them once.

    Args:
        topics: topics in the actor's system.
        in_order: deliver durable messages one at a time, in the order in which each node published them.
        prefetch: the most durable messages that a host holds for this actor, including the running one. The default and
            maximum is 64. The lowest value among the actor's methods applies.

    Raises:
        DefinitionError: no topic is given, a topic is empty, or `prefetch` is negative.
    """
    if type(prefetch) is not int or prefetch < 0:
        raise DefinitionError(f"listens: prefetch must be a number of messages, got {prefetch!r:.64}")
    if not topics or not all(isinstance(topic, str) and topic for topic in topics):
        raise DefinitionError(f"listens: expected one or more topics, such as @listens('sold'), got {topics!r:.64}")

    def mark(method: F) -> F:
        marks = _marks(method)
        marks.topics = (*topics, *marks.topics)
        marks.is_in_order = marks.is_in_order or in_order
        marks.prefetch = prefetch or marks.prefetch
        return method

    return mark


def follows(*sources: str, from_start: bool = False, was: str | Iterable[str] = ()) -> Callable[[F], F]:
    """Makes a method `(self, ctx, event)` a projection, which receives the events of actors that have `history=`.

        @follows("cart")
        def sold(self, ctx: Context[Sales], event: ItemPut) -> None:
            ctx.state.items[event.item] = ctx.state.items.get(event.item, 0) + 1

    The events of each source arrive in order, and each takes effect once in this actor's state, which must be
    single-writer if it has any. Events that were missed or that failed are redelivered. `ctx.caller` is the source. The
    annotation of `event` selects the event classes, and `Any` accepts all.

    The role `caller` cannot invoke a method that has only this decorator. Add `@action` to allow that.

    Args:
        sources: names of actors of the same system, or of templates, for all of their instances.
        from_start: process the existing history first, instead of starting with new events.
        was: earlier names of the method. A renamed method keeps its offsets without this, unless several methods that
            take the same events are renamed at once.

    Raises:
        DefinitionError: no source is given, a source is empty, or `was` is neither a name nor a list of names.
    """
    if not sources or not all(isinstance(source, str) and source for source in sources):
        raise DefinitionError(f"follows: expected names of actors, such as @follows('cart'), got {sources!r:.64}")

    def mark(method: F) -> F:
        marks = _marks(method)
        marks.follows = (*((source, from_start) for source in sources), *marks.follows)
        marks.followed_as = (*earlier_names("follows", was), *marks.followed_as)
        return method

    return mark


class Declaration(NamedTuple):
    """One actor that a class was declared as."""

    system: str
    name: str
    is_template: bool


class ActionOwner(NamedTuple):
    """An actor, and the attribute of its class under which it has an action."""

    declaration: Declaration
    actor_class: type
    attribute: str


def mark_declared(actor_class: type, declaration: Declaration) -> None:
    """Records a declaration on a class and its actions, so that callers can refer to the actor by either."""
    if declaration in declarations_of(actor_class):
        return
    setattr(actor_class, _DECLARATIONS, (*declarations_of(actor_class), declaration))
    for attribute in dir(actor_class):
        if (marks := marks_of(inspect.getattr_static(actor_class, attribute))) is not None:
            marks.owners.append(ActionOwner(declaration, actor_class, attribute))


def declarations_of(actor_class: type) -> tuple[Declaration, ...]:
    """Returns the actors that a class was declared as, ignoring declarations of its base classes."""
    found: tuple[Declaration, ...] = vars(actor_class).get(_DECLARATIONS, ())
    return found


def marks_of(method: Any) -> Marks | None:
    """Returns the marks of a method, or None if it is not an action."""
    return getattr(method, _MARKS, None)


def _marks(method: Any) -> Marks:
    marks = marks_of(method)
    if marks is None:
        marks = Marks()
        setattr(method, _MARKS, marks)
    return marks

"""`ctx.state` of registers and flags."""

from collections.abc import Callable
from typing import Any, ClassVar, Generic, cast

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import shorten
from crdtmesh.sdk.errors import invalid_operation
from crdtmesh.sdk.live.any_class import T
from crdtmesh.sdk.live.base import identify, normal
from crdtmesh.sdk.live.sets import Elements
from crdtmesh.sdk.live.snapshot import Snapshot


class LWWRegister(Snapshot[PlainValue], Generic[T]):
    """A last-writer-wins register: of concurrent writes, all nodes keep the one with the later timestamp.

    Lists come back as tuples. A value that is read can't be changed in place; call `set` with a changed copy.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "LWWRegister"

    def __init__(self, value: T | None = None) -> None:
        """Creates a register that holds `value`, for tests of handlers."""
        super().__init__(normal(value))

    @property
    def value(self) -> T | None:
        """The value, with this turn's writes; None for a register that was never set, or cleared."""
        return cast("T | None", normal(self._value) if isinstance(self._value, dict | tuple) else self._value)

    def set(self, value: T) -> None:
        """Writes a value. It overrides all writes that this node has seen.

        Raises:
            InvalidValue: the mesh can't hold the value; nothing was changed.
        """
        written = normal(value)
        self._record("set", written)
        self._value = written

    def clear(self) -> None:
        """Removes the value. A concurrent write survives."""
        self._record("clear")
        self._value = None

    def _parse(self, value: PlainValue) -> PlainValue:
        return value


class FWWRegister(Snapshot[tuple[PlainValue, ...]], Generic[T]):
    """A first-writer-wins register: of concurrent first writes, all nodes keep the one with the earlier timestamp.

    Until the nodes have converged, the value may still change to an earlier write.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "FWWRegister"

    def __init__(self, *value: T) -> None:
        """Creates a register that holds `value`, if given, for tests of handlers."""
        super().__init__(tuple(map(normal, value[:1])))

    @property
    def value(self) -> T | None:
        """The value; None for a register that was never set, or cleared."""
        return cast("T | None", normal(self._value[0])) if self._value else None

    def set(self, value: T) -> None:
        """Writes a value if this node has seen none.

        If the first write was None, this copy looks unset and accepts a second write, but the node drops that write.

        Raises:
            InvalidValue: the mesh can't hold the value; nothing was changed.
        """
        written = normal(value)
        if not self._value:
            self._record("set", written)
            self._value = (written,)

    def clear(self) -> None:
        """Removes the value, so that the next write is the first again. A concurrent first write survives."""
        self._record("clear")
        self._value = ()

    def _parse(self, value: PlainValue) -> tuple[PlainValue, ...]:
        return () if value is None else (value,)


class MVRegister(Elements[T]):
    """A multi-value register: keeps all concurrently written values until a later write replaces them.

    It reads as a tuple, which is empty if nothing was set and usually has one value.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "MVRegister"

    def set(self, value: T) -> None:
        """Writes a value that replaces all values that this node has seen.

        Raises:
            InvalidValue: the mesh can't hold the value; nothing was changed.
        """
        key, plain = identify(value)
        self._record("set", plain)
        self._replace_all({key: plain})

    def resolve(self, choose: Callable[[tuple[T, ...]], T]) -> None:
        """If there are several values, replaces them with the result of `choose(values)`.

        Raises:
            InvalidValue: the mesh can't hold the chosen value; nothing was changed.
        """
        if len(self._value) > 1:
            key, plain = identify(choose(self.value))
            self._record("resolve", plain)
            self._replace_all({key: plain})

    def clear(self) -> None:
        """Removes the values that this node has seen. A concurrent write survives."""
        self._record("clear")
        self._replace_all({})

    def _perform(self, name: str, *arguments: Any) -> None:
        super()._perform("set" if name == "resolve" else name, *arguments)


class Extreme(Snapshot[int | float | None]):
    """The base of `MaxRegister` and `MinRegister`."""

    __slots__ = ()

    is_greatest: ClassVar[bool]

    def __init__(self, value: float | None = None) -> None:
        """Creates a register at `value`, for tests of handlers."""
        super().__init__(self._parse(normal(value)))

    @property
    def value(self) -> int | float | None:
        """The number, with this turn's writes; None for a register that was never set, or cleared."""
        return self._value

    def set(self, number: float) -> None:
        """Writes a number if it is greater (`MaxRegister`) or less (`MinRegister`) than the current value.

        Raises:
            InvalidOperation: it is neither an int nor a float, or the mesh can't hold it; nothing was changed.
        """
        written = normal(number)
        if isinstance(written, bool) or not isinstance(written, int | float):
            raise invalid_operation(f"set: expected an int or a float, got {shorten(number)}; convert it first")
        if self._value is not None:
            old, new = ((each, values.encode(each)) for each in (self._value, written))
            if new <= old if self.is_greatest else new >= old:
                return
        self._record("set", written)
        self._value = written

    def clear(self) -> None:
        """Removes the numbers that this node has seen. A concurrent set survives."""
        self._record("clear")
        self._value = None

    def _parse(self, value: PlainValue) -> int | float | None:
        if value is None or (isinstance(value, int | float) and not isinstance(value, bool)):
            return value
        raise ValueError(f"expected a number for a {self.type_name}, got {shorten(value)}")


class MaxRegister(Extreme):
    """The greatest number that anyone has set."""

    __slots__ = ()

    type_name: ClassVar[str] = "MaxRegister"
    is_greatest: ClassVar[bool] = True


class MinRegister(Extreme):
    """The least number that anyone has set."""

    __slots__ = ()

    type_name: ClassVar[str] = "MinRegister"
    is_greatest: ClassVar[bool] = False


class Flag(Snapshot[bool]):
    """Base of the flags; `if ctx.state:` and `ctx.state.value` read it."""

    __slots__ = ()

    def __init__(self, value: bool = False) -> None:
        """Creates a flag that is on or off, for tests of handlers."""
        super().__init__(value)

    @property
    def value(self) -> bool:
        """Whether the flag is on, with this turn's changes."""
        return self._value

    def enable(self) -> None:
        """Turns the flag on, overriding the updates that this node has seen."""
        self._record("enable")
        self._value = True

    def disable(self) -> None:
        """Turns the flag off, overriding the updates that this node has seen."""
        self._record("disable")
        self._value = False

    def _parse(self, value: PlainValue) -> bool:
        if value is not None and type(value) is not bool:
            raise ValueError(f"expected a bool for a {self.type_name}, got {shorten(value)}")
        return bool(value)

    def __bool__(self) -> bool:
        return self._value


class EWFlag(Flag):
    """An enable-wins flag: an enable wins over every concurrent disable."""

    __slots__ = ()

    type_name: ClassVar[str] = "EWFlag"


class DWFlag(Flag):
    """A disable-wins flag: a disable wins over every concurrent enable."""

    __slots__ = ()

    type_name: ClassVar[str] = "DWFlag"

    def reset(self) -> None:
        """Forgets the updates that this node has seen, which turns the flag off. A concurrent enable survives."""
        self._record("reset")
        self._value = False

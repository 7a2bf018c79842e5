"""Vivaldi network coordinates: each member has a position in a space where distance estimates round-trip time.

Every ack of a direct ping carries the responder's coordinate. Our coordinate then moves a little, as if connected to it
by a spring whose rest length is the measured round trip. Over time the coordinates fit all measurements. Eight
dimensions model the core of the network, a height models the access link that all paths of a node share, and an
adjustment covers the remaining delay.

Source: Dabek, Cox, Kaashoek, Morris, "Vivaldi" (SIGCOMM 2004); height, adjustment and gravity follow Serf.
"""

import math
from collections import deque
from dataclasses import dataclass
from random import Random
from typing import Any, Final

from gossip.codec import pack, unpack_map
from gossip.errors import DecodeError, RejectReason
from gossip.identity import NodeName

DIMENSIONS: Final = 8
ERROR_MAX: Final = 1.5
"""The maximum error estimate, which is also the initial one."""
HEIGHT_MIN_S: Final = 10e-6
RTT_MAX_S: Final = 10.0
"""Longer round trips are ignored, because no probe waits that long.

This also bounds valid coordinates, which limits how far a forged coordinate can move ours.
"""

_ERROR_WEIGHT: Final = 0.25
_FORCE_WEIGHT: Final = 0.25
_ADJUSTMENT_SAMPLES: Final = 20
_LATENCY_SAMPLES: Final = 3
_GRAVITY_RHO_S: Final = 150.0
_ZERO: Final = 1e-6
_FORM: Final = b"\x01"


@dataclass(frozen=True, slots=True)
class Coordinate:
    """A position, measured in seconds. `error` ranges from 0 (certain) to 1.5 (unknown)."""

    vector: tuple[float, ...] = (0.0,) * DIMENSIONS
    error: float = ERROR_MAX
    adjustment_s: float = 0.0
    height_s: float = HEIGHT_MIN_S

    def distance_s(self, other: Coordinate) -> float:
        """Returns the estimated round-trip time between two coordinates."""
        raw = self.raw_distance_s(other)
        adjusted = raw + self.adjustment_s + other.adjustment_s
        return adjusted if adjusted > 0 else raw

    def raw_distance_s(self, other: Coordinate) -> float:
        """Returns the Euclidean distance plus both heights, without the adjustments."""
        return math.dist(self.vector, other.vector) + self.height_s + other.height_s

    @property
    def is_valid(self) -> bool:
        """Whether all components are finite and within their ranges."""
        extent_s = math.hypot(*self.vector) + abs(self.adjustment_s) + abs(self.height_s)
        return extent_s <= RTT_MAX_S and 0 <= self.error <= ERROR_MAX  # any comparison with NaN is False


def encode(coordinate: Coordinate) -> bytes:
    """Encodes a coordinate as the payload of an ack."""
    body = {
        "Adjustment": coordinate.adjustment_s,
        "Error": coordinate.error,
        "Height": coordinate.height_s,
        "Vec": list(coordinate.vector),
    }
    return _FORM + pack(body)


def decode(payload: bytes) -> Coordinate:
    """Reads the payload of an ack.

    Raises:
        DecodeError: the payload is not a valid coordinate with eight dimensions.
    """
    if payload[:1] != _FORM:
        raise DecodeError(RejectReason.NOT_SUPPORTED, f"expected a coordinate in an ack, got {payload!r:.32}")
    body = unpack_map(memoryview(payload)[1:])
    vector = body.get(b"Vec")
    if not isinstance(vector, list) or len(vector) != DIMENSIONS:
        raise DecodeError(RejectReason.MALFORMED, f"expected {DIMENSIONS} dimensions, got {vector!r:.64}")
    numbers = [_number(value) for value in (body.get(b"Error"), body.get(b"Adjustment"), body.get(b"Height"), *vector)]
    coordinate = Coordinate(tuple(numbers[3:]), *numbers[:3])
    if not coordinate.is_valid:
        raise DecodeError(RejectReason.MALFORMED, f"no coordinate: {coordinate!r:.128}")
    return coordinate


def _number(value: Any) -> float:
    if not isinstance(value, float):
        raise DecodeError(RejectReason.MALFORMED, f"expected a float in a coordinate, got {value!r:.64}")
    return value


class Vivaldi:
    """This node's coordinate, and the coordinates of the members that acked its pings.

    Args:
        rng: chooses a direction when two nodes have the same coordinate.
        members_max: maximum number of coordinates kept; the member that was added first is evicted.
    """

    def __init__(self, rng: Random, *, members_max: int) -> None:
        self._rng = rng
        self._members_max = members_max
        self._others: dict[NodeName, Coordinate] = {}
        self._rtts: dict[NodeName, deque[float]] = {}
        self._adjustments: deque[float] = deque(maxlen=_ADJUSTMENT_SAMPLES)
        self.own = Coordinate()

    def get(self, name: NodeName) -> Coordinate | None:
        """Returns the coordinate that a member reported last."""
        return self._others.get(name)

    def forget(self, name: NodeName) -> None:
        """Drops the coordinate and samples of a member that died or left."""
        self._others.pop(name, None)
        self._rtts.pop(name, None)

    def on_ack(self, name: NodeName, payload: bytes, *, rtt_ns: int) -> None:
        """Updates our coordinate from the ack of a direct ping.

        Raises:
            DecodeError: the payload is not a coordinate. Nothing was changed.
        """
        other = decode(payload)
        rtt_s = rtt_ns / 1e9
        if rtt_s > RTT_MAX_S:
            return
        if name not in self._others and len(self._others) >= self._members_max:
            self.forget(next(iter(self._others)))
        self._others[name] = other
        recent = self._rtts.setdefault(name, deque(maxlen=_LATENCY_SAMPLES))
        recent.append(rtt_s)
        median_s = max(_ZERO, sorted(recent)[len(recent) // 2])
        moved = self._gravitate(self._adjust(self._move(other, median_s), other, median_s))
        self.own = moved if moved.is_valid else Coordinate()

    def _move(self, other: Coordinate, rtt_s: float) -> Coordinate:
        """Returns our coordinate, moved so that its distance to `other` is closer to `rtt_s`.

        The step is larger the less certain our coordinate is compared with `other`.
        """
        own = self.own
        distance_s = own.distance_s(other)
        wrong = abs(distance_s - rtt_s) / rtt_s
        weight = own.error / max(own.error + other.error, _ZERO)
        error = min(ERROR_MAX, _ERROR_WEIGHT * weight * wrong + own.error * (1 - _ERROR_WEIGHT * weight))
        force_s = _FORCE_WEIGHT * weight * (rtt_s - distance_s)
        vector, height_s = self._pushed(own, force_s, other)
        return Coordinate(vector, error, own.adjustment_s, height_s)

    def _pushed(self, own: Coordinate, force_s: float, other: Coordinate) -> tuple[tuple[float, ...], float]:
        span_s = math.dist(own.vector, other.vector)
        if span_s > _ZERO:
            unit = [(a - b) / span_s for a, b in zip(own.vector, other.vector, strict=True)]
            height_s = max(HEIGHT_MIN_S, (own.height_s + other.height_s) * force_s / span_s + own.height_s)
        else:  # the coordinates coincide, so separate them in a random direction
            draw = [self._rng.gauss(0.0, 1.0) for _ in range(DIMENSIONS)]
            size = math.hypot(*draw)
            unit = [part / size for part in draw]
            height_s = own.height_s
        return tuple(a + force_s * part for a, part in zip(own.vector, unit, strict=True)), height_s

    def _adjust(self, own: Coordinate, other: Coordinate, rtt_s: float) -> Coordinate:
        self._adjustments.append(rtt_s - own.raw_distance_s(other))
        adjustment_s = sum(self._adjustments) / (2 * _ADJUSTMENT_SAMPLES)
        return Coordinate(own.vector, own.error, adjustment_s, own.height_s)

    def _gravitate(self, own: Coordinate) -> Coordinate:
        """Pulls a coordinate slightly toward the origin, which keeps the whole cluster from drifting."""
        origin = Coordinate()
        force_s = -((own.distance_s(origin) / _GRAVITY_RHO_S) ** 2)
        vector, height_s = self._pushed(own, force_s, origin)
        return Coordinate(vector, own.error, own.adjustment_s, height_s)

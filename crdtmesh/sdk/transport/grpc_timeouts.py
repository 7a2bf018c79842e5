"""Keeps gRPC's timeouts right while a program's test mocks the date.

gRPC's Python layer adds a timeout to `time.time()`, and its C core compares the sum with the real clock. With a mocked
date in the past every call would time out at once, and with a date in the future none would.
"""

import time
from typing import Final

import grpc.aio

from crdtmesh.common.operating_system import system_time

# Two readings of the same clock differ by less, unless the thread was preempted between them.
_SAME_CLOCK_S: Final = 0.01


def grpc_timeout(channel: object, timeout_s: float) -> float:
    """Returns the `timeout` argument with which a call on this channel has `timeout_s` seconds."""
    if not isinstance(channel, grpc.aio.Channel):  # the test kit's channel
        return timeout_s
    program_s = time.time()  # first, so that a preemption can only lengthen the timeout
    shift_s = system_time() - program_s
    return timeout_s if abs(shift_s) < _SAME_CLOCK_S else timeout_s + shift_s

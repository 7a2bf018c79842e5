import io
import json
import logging
import subprocess
import sys

import pytest
from grpc._cython import cygrpc

from crdtmesh.observability import logs


def _written(*, as_json: bool, member: str, state: str = "", **fields: str) -> str:
    stream = io.StringIO()
    stop = logs.configure("info", as_json=as_json, stream=stream)
    logs.event(logging.getLogger("test"), logging.INFO, "member.joined", member=member, state=state, **fields)
    stop()
    return stream.getvalue()


def test_a_field_can_not_forge_a_line() -> None:
    text = _written(as_json=False, member="evil\n12:00:00.000 ERROR   promise.broken \x1b[31m")

    assert 1 == text.count("\n")
    assert "\x1b" not in text


FORGED = "out of stock\n12:00:00.000 ERROR   promise.broken \x1b[31m\x9b2J\u202e"


def _failure(*, as_json: bool) -> str:
    stream = io.StringIO()
    stop = logs.configure("info", as_json=as_json, stream=stream)
    logs.event(logging.getLogger("test"), logging.WARNING, "turn.failed", exc_info=ValueError(FORGED), actor="till")
    logging.getLogger("shop").info("sold %s", FORGED)
    stop()
    return stream.getvalue()


def test_an_exception_and_a_message_of_a_user_can_not_forge_a_line() -> None:
    text = _failure(as_json=False)

    assert not any(sign in text for sign in "\x1b\x9b\u202e")
    lines = text.splitlines()
    begun = [line for line in lines if not line.startswith("    ")]
    assert 2 == len(begun)
    assert "WARNING turn.failed actor=till" in begun[0]
    assert "sold out of stock\\n12:00" in begun[1]
    assert any("ValueError: out of stock" in line for line in lines)


def test_an_exception_is_a_field_of_its_own_in_json() -> None:
    failed, sold = map(json.loads, _failure(as_json=True).splitlines())

    assert ("turn.failed", "warning", "till") == (failed["event"], failed["level"], failed["actor"])
    assert failed["exception"].endswith(f"ValueError: {FORGED}")
    assert f"sold {FORGED}" == sold["event"]


def test_caller_that_disconnects_early_causes_no_traceback() -> None:
    stream = io.StringIO()
    stop = logs.configure("info", stream=stream)
    grpcio = logging.getLogger("grpc._cython.cygrpc")
    for error in (cygrpc.ExecuteBatchError("Failed"), ValueError("of a servicer")):
        grpcio.error("raised in a method", exc_info=error)
    stop()

    assert 1 == stream.getvalue().count("raised in a method")
    assert "of a servicer" in stream.getvalue()


def test_a_process_that_an_actor_forks_has_its_lines_written() -> None:
    program = """
import logging, os
from crdtmesh.observability import logs
stop = logs.configure("info")
if os.fork() == 0:
    logging.getLogger("shop").info("counted")
    os._exit(0)
os.wait()
stop()
"""
    done = subprocess.run([sys.executable, "-W", "ignore", "-c", program], capture_output=True, text=True, check=True)

    assert done.stderr.endswith("INFO    counted\n")


@pytest.mark.slow
def test_a_process_whose_log_nobody_reads_ends_all_the_same() -> None:
    program = """
import logging
from crdtmesh.observability import logs
stop = logs.configure("info")
for number in range(1_000):
    logs.event(logging.getLogger("shop"), logging.INFO, "till.counted", text="x" * 100)
stop()
"""
    with subprocess.Popen([sys.executable, "-c", program], stderr=subprocess.PIPE) as process:
        assert 0 == process.wait(60)


def test_long_field_is_truncated() -> None:
    assert len(_written(as_json=False, member="x" * 10_000)) < 400


def test_long_warning_keeps_its_remedy() -> None:
    for as_json in (False, True):
        assert "remedy" in _written(as_json=as_json, member="a", meaning="cause " * 60 + "remedy")


def test_json_lines_carry_event_and_fields() -> None:
    line = json.loads(_written(as_json=True, member="a", state="alive"))

    assert ("member.joined", "a", "alive") == (line["event"], line["member"], line["state"])


def test_the_rate_limit_lets_a_burst_through_and_then_one_at_a_time() -> None:
    now = 0.0
    limit = logs.RateLimit(2.0, clock=lambda: now)

    assert [True, True, False, False] == [limit() for _ in range(4)]
    assert 2 == limit.suppressed
    now = 0.5
    assert [True, False] == [limit(), limit()]


def test_a_rate_below_one_lets_one_through_now_and_then() -> None:
    now = 0.0
    limit = logs.RateLimit(0.1, clock=lambda: now)

    assert [True, False] == [limit(), limit()]
    now = 10.0
    assert [True, False] == [limit(), limit()]


def test_repeated_message_is_logged_once_a_minute() -> None:
    now = 0.0
    is_news = logs.RepeatFilter(clock=lambda: now)

    assert [True, False, True] == [is_news("a", "lost"), is_news("a", "lost"), is_news("b", "lost")]
    now = 60.0
    assert is_news("a", "lost")


def test_repeat_filter_remembers_a_bounded_number_of_messages() -> None:
    is_news = logs.RepeatFilter()
    assert all(is_news(str(number)) for number in range(10 * logs.SAID_MAX))
    assert len(is_news._said) <= logs.SAID_MAX


def test_text_field_in_json_has_no_second_layer_of_quotes() -> None:
    line = json.loads(_written(as_json=True, member=FORGED))

    assert (FORGED, "") == (line["member"], line["state"])


def test_notice_of_dropped_records_is_json_in_a_json_log() -> None:
    stream = io.StringIO()
    stop = logs.configure("info", as_json=True, stream=stream)
    logging.getLogger().handlers[0].dropped = 3
    stop()

    assert json.loads(stream.getvalue())["event"].startswith("3 log records were dropped")

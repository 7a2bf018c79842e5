"""Buffers a host's results for the node, as one list per field, until the next message is built."""

from collections.abc import Iterator
from typing import Final

from crdtmesh.wire.columns import Numbers, cuts_by_size
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

ANSWER_SIZE_BYTES_MAX: Final = 8 * 1024 * 1024
"""Limit on the result, mutations and effects of one turn. A node accepts messages up to 16 MiB, and a larger message
would end the stream with all its turns. Batches are split at 1 MiB, and a larger answer is sent alone.
"""

STEP_CHARS_MAX: Final = 256
"""Limit on the text of a job's progress report. The node truncates it at the same length."""

_MESSAGE_CHARS_MAX: Final = 2_000  # limit on a failure's message: enough for an exception, but not for a state dump

_FAILURES_PER_BATCH: Final = 128  # failures per message; limited because each takes up to 40 KiB with its traceback


class Answers:
    """The results of turns that are not sent yet, and the numbers that stand for their type URLs on this stream."""

    __slots__ = (
        "_busy_s",
        "_effects",
        "_failures",
        "_is_report_due",
        "_mutations",
        "_names",
        "_payloads",
        "_started",
        "_steps",
        "_turns",
        "_type_urls",
    )

    def __init__(self) -> None:
        self._turns: list[int] = []
        self._type_urls: list[str] = []
        self._payloads: list[bytes] = []
        self._mutations: list[bytes] = []
        self._effects: dict[int, pb.TurnEffects] = {}
        self._failures: list[pb.TurnFailure] = []
        self._steps: dict[int, pb.JobStep] = {}
        self._names: Numbers[str] = Numbers("")
        self._started = 0
        self._busy_s = 0.0
        self._is_report_due = False

    def __len__(self) -> int:
        return len(self._turns) + len(self._failures) + len(self._steps) + self._is_report_due

    def record_starts(self, count: int, busy_s: float, *, is_due: bool) -> None:
        """Adds to the report of started turns. It goes with the next message, or with `is_due` even on its own."""
        self._started += count
        self._busy_s += busy_s
        self._is_report_due |= is_due and self._started > 0

    def add(
        self, turn: int, type_url: str, payload: bytes, mutations: bytes, effects: pb.TurnEffects | None = None
    ) -> None:
        """Queues the result of a turn for the node."""
        if effects is not None:
            self._effects[turn] = effects
        self._turns.append(turn)
        self._type_urls.append(type_url)
        self._payloads.append(payload)
        self._mutations.append(mutations)

    def fail(  # noqa: PLR0913 - the fields of a TurnFailure
        self,
        turn: int,
        message: str,
        *,
        unknown_action: bool = False,
        refusal: str = "",
        traceback: str = "",
        is_final: bool = False,
        is_unreadable: bool = False,
        is_invalid_argument: bool = False,
        is_outcome_unknown: bool = False,
        grpc_status: str = "",
        unknown_field: str = "",
    ) -> None:
        """Queues the failure of a turn. `refusal` is the machine-readable reason if the handler raised `Refused`."""
        text = message if len(message) <= _MESSAGE_CHARS_MAX else message[: _MESSAGE_CHARS_MAX - 1] + "…"
        text = text.encode(errors="replace").decode()  # a lone surrogate would break the stream
        self._failures.append(
            pb.TurnFailure(
                turn=turn,
                message=text,
                unknown_action=unknown_action,
                refusal=refusal,
                traceback=traceback,
                is_final=is_final,
                is_unreadable=is_unreadable,
                is_invalid_argument=is_invalid_argument,
                is_outcome_unknown=is_outcome_unknown,
                grpc_status=grpc_status,
                unknown_field=unknown_field if unknown_field.isprintable() else "",
            )
        )

    def give_back(self, turn: int) -> None:
        """Reports that a turn will never start: it was recalled, or follows a failed event or a deletion."""
        self._failures.append(pb.TurnFailure(turn=turn, is_returned=True))

    def report_progress(self, turn: int, fraction: float, text: str) -> None:
        """Queues a job's progress report, replacing any unsent report of that job."""
        text = text[:STEP_CHARS_MAX].encode(errors="replace").decode()
        self._steps[turn] = pb.JobStep(turn=turn, fraction=fraction, text=text)

    def take_batches(self) -> Iterator[pb.HostBatch]:
        """Empties the queue and yields its contents as messages, usually just one."""
        turns, self._turns = self._turns, []
        type_urls, self._type_urls = self._type_urls, []
        payloads, self._payloads = self._payloads, []
        mutations, self._mutations = self._mutations, []
        effects, self._effects = self._effects, {}
        failures, self._failures = self._failures, []
        steps, self._steps = self._steps, {}
        started, busy_us = self._started, int(self._busy_s * 1e6)
        self._started, self._busy_s, self._is_report_due = 0, 0.0, False
        sizes = [len(payload) + len(did) for payload, did in zip(payloads, mutations, strict=True)]
        if effects:
            sizes = [
                size + (effects[turn].ByteSize() if turn in effects else 0)
                for turn, size in zip(turns, sizes, strict=True)
            ]
        for cut in cuts_by_size(sizes):
            # To save bytes, a field is omitted if it is zero or empty for all turns of the message.
            column = self._names.of_all(type_urls[cut])
            new = self._names.take_new()
            yield pb.HostBatch(
                bindings=[pb.Binding(handle=number, type_url=url) for number, url in new] if new else None,
                turn=turns[cut],
                type_url=column if any(column) else None,
                payload=column_b if any(column_b := payloads[cut]) else None,
                mutations=column_c if any(column_c := mutations[cut]) else None,
                failures=failures[:_FAILURES_PER_BATCH] or None,
                effects=[effects[turn] for turn in turns[cut] if turn in effects] if effects else None,
                steps=steps.values() or None,
                started=started,
                busy_us=busy_us,
            )
            failures, steps, started, busy_us = failures[_FAILURES_PER_BATCH:], {}, 0, 0
        for start in range(0, len(failures), _FAILURES_PER_BATCH):
            yield pb.HostBatch(failures=failures[start : start + _FAILURES_PER_BATCH])

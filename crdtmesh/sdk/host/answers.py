"""Outgoing answers of an actor host, kept as columns until the next message is built."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from crdtmesh.wire.columns import Numbers, cuts_by_size
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

ANSWER_SIZE_BYTES_MAX: Final = 8 * 1024 * 1024
"""Largest result, mutations and effects of one turn. A node takes messages of 16 MiB, and a larger one would end the
stream with all turns on it; a batch is cut at 1 MiB, so one answer may stand alone at eight times that."""

STEP_CHARS_MAX: Final = 256
"""Of the text of a job's progress; a node cuts it there, too."""

_MESSAGE_CHARS_MAX: Final = 2_000  # of a failure: a traceback's last line fits; a dumped state doesn't

_FAILURES_PER_BATCH: Final = 128  # with a traceback, a failure takes up to 40 KiB


class Answers:
    """Answers that are finished and not yet sent, and the numbers of their type URLs on this stream."""

    __slots__ = ("_effects", "_failures", "_mutations", "_names", "_payloads", "_steps", "_turns", "_type_urls")

    def __init__(self) -> None:
        self._turns: list[int] = []
        self._type_urls: list[str] = []
        self._payloads: list[bytes] = []
        self._mutations: list[bytes] = []
        self._effects: dict[int, pb.TurnEffects] = {}
        self._failures: list[pb.TurnFailure] = []
        self._steps: dict[int, pb.JobStep] = {}
        self._names: Numbers[str] = Numbers("")

    def __len__(self) -> int:
        return len(self._turns) + len(self._failures) + len(self._steps)

    def add(
        self, turn: int, type_url: str, payload: bytes, mutations: bytes, effects: pb.TurnEffects | None = None
    ) -> None:
        """Queues the answer to a turn."""
        if effects is not None:
            self._effects[turn] = effects
        self._steps.pop(turn, None)
        self._turns.append(turn)
        self._type_urls.append(type_url)
        self._payloads.append(payload)
        self._mutations.append(mutations)

    def fail(
        self,
        turn: int,
        message: str,
        *,
        unknown_action: bool = False,
        refusal: str = "",
        traceback: str = "",
        is_final: bool = False,
    ) -> None:
        """Queues the failure of a turn that left nothing; one that the action means has a refusal for programs."""
        text = message if len(message) <= _MESSAGE_CHARS_MAX else message[: _MESSAGE_CHARS_MAX - 1] + "…"
        text = text.encode(errors="replace").decode()  # a message with a lone surrogate must not cost the stream
        self._failures.append(
            pb.TurnFailure(
                turn=turn,
                message=text,
                unknown_action=unknown_action,
                refusal=refusal,
                traceback=traceback,
                is_final=is_final,
            )
        )

    def tell(self, turn: int, fraction: float, text: str) -> None:
        """Queues how far a job is, in the place of its earlier report."""
        text = text[:STEP_CHARS_MAX].encode(errors="replace").decode()
        self._steps[turn] = pb.JobStep(turn=turn, fraction=fraction, text=text)

    def take_batches(self) -> Iterator[pb.HostBatch]:
        """All that is queued, as messages; the queue is empty afterwards. Usually it is one message."""
        turns, self._turns = self._turns, []
        type_urls, self._type_urls = self._type_urls, []
        payloads, self._payloads = self._payloads, []
        mutations, self._mutations = self._mutations, []
        effects, self._effects = self._effects, {}
        failures, self._failures = self._failures, []
        steps, self._steps = self._steps, {}
        sizes = [len(payload) + len(did) for payload, did in zip(payloads, mutations, strict=True)]
        if effects:
            sizes = [
                size + (effects[turn].ByteSize() if turn in effects else 0)
                for turn, size in zip(turns, sizes, strict=True)
            ]
        for cut in cuts_by_size(sizes):
            # A column of zeros or empty bytes is left out.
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
            )
            failures, steps = failures[_FAILURES_PER_BATCH:], {}
        for start in range(0, len(failures), _FAILURES_PER_BATCH):
            yield pb.HostBatch(failures=failures[start : start + _FAILURES_PER_BATCH])

"""The setting `strict_contracts`, and the warnings about contracts' calls. Each is logged once for each method.

If the setting is off, a call is served as it was before the setting existed, and a warning says what would differ.
"""

from __future__ import annotations

import enum
import itertools
import json
import logging
from typing import Any, Final

from google.protobuf.descriptor import MethodDescriptor

from crdtmesh.edge.contracts.contract_call import Answer
from crdtmesh.edge.contracts.transcoding import Binding, HttpBody, Transcoding, Unreadable
from crdtmesh.edge.contracts.unknown_names import Misread, has_enums, losses, unknown_names
from crdtmesh.observability import logs
from crdtmesh.wire.payloads import decode, is_json, is_nothing

_LOG: Final = logging.getLogger(__name__)

SETTING: Final = "strict_contracts"

# A warning names this many fields of a response, which fill about one line of the log.
_FIELDS_MAX: Final = 16
_NAME_CHARS_MAX: Final = 64

_RESULT_ENUM: Final = "enum in a result"


class Difference(enum.Enum):
    """What a node does only while the setting is off."""

    RESPONSE = "the REST response is not the JSON of the declared message"
    FIELDS = "the REST response has fields that the declared message lacks"
    KEY = "the header Idempotency-Key is ignored, so a retry is applied again"
    ENUM = "an unknown enum name in a request is ignored"
    MISREAD = "a value of the wrong shape in a request loses its content"
    GET = "a GET stores a new instance, even if it changes nothing"


class Strictness:
    """Applies the setting to bodies, and logs warnings. Conversions call it from worker threads too.

    Attributes:
        is_on: the value of the setting.
    """

    def __init__(self, *, is_on: bool) -> None:
        self.is_on = is_on
        # Bounded by the methods of the user's files.
        self._warned: dict[tuple[str, Difference | str], object] = {}

    def has_warned(self, method: MethodDescriptor, about: Difference | str) -> bool:
        """Whether the warning was logged, so that the check for it can be skipped."""
        return (method.full_name, about) in self._warned

    def warn(self, method: MethodDescriptor, difference: Difference, **fields: Any) -> None:
        """Logs that the setting would change a call."""
        if self._is_first(method, difference):
            fields = {"method": method.full_name, "difference": difference.value, **fields, "setting": SETTING}
            logs.event(_LOG, logging.WARNING, "contract.not_strict", **fields)

    def warn_no_instance(self, method: MethodDescriptor, reason: str) -> None:
        """Logs that requests to a template's method name no instance."""
        if self._is_first(method, "instance"):
            effect = "they are refused" if self.is_on else "they share one actor"
            logs.event(
                _LOG,
                logging.WARNING,
                "contract.no_instance",
                method=method.full_name,
                reason=reason,
                requests=effect,
                setting=SETTING,
            )

    def warn_id_omitted(self, method: MethodDescriptor, field: str, instance: str) -> None:
        """Logs that a request may have omitted the number that names its instance."""
        if self._is_first(method, "omitted"):
            logs.event(
                _LOG, logging.WARNING, "contract.id_omitted", method=method.full_name, field=field, instance=instance
            )

    def warn_operation_ignored(self, method: MethodDescriptor, header: str, reason: str) -> None:
        """Logs that the operation id in a header cannot be used."""
        if self._is_first(method, "operation"):
            logs.event(
                _LOG,
                logging.WARNING,
                "contract.operation_ignored",
                method=method.full_name,
                header=header,
                reason=reason,
            )

    def _is_first(self, method: MethodDescriptor, about: Difference | str) -> bool:
        mark = object()  # `setdefault` is atomic, so only one thread finds its own mark
        return self._warned.setdefault((method.full_name, about), mark) is mark

    def check_request(self, method: MethodDescriptor, document: Any) -> None:
        """Checks the JSON of a request that has been parsed.

        Raises:
            Unreadable: the setting is on, and the request has an unknown enum name or a misread value.
        """
        for loss in losses(method.input_type, document):
            if isinstance(loss, Misread):
                self._misread(method, loss)
            elif loss.enum is not None and self.is_on:
                names = ", ".join(loss.enum.values_by_name)
                raise Unreadable(f"{loss.path}: one of {names} expected, got {loss.value!r:.64}")
            elif loss.enum is not None:
                self.warn(method, Difference.ENUM, field=loss.path)

    def check_argument(self, method: MethodDescriptor, document: Any) -> None:
        """Like `check_request`, for the JSON argument of an actor's call, whose unknown enum names are ignored."""
        for loss in losses(method.input_type, document):
            if isinstance(loss, Misread):
                self._misread(method, loss)

    def _misread(self, method: MethodDescriptor, loss: Misread) -> None:
        if self.is_on:
            raise Unreadable(f"{loss.path}: {loss.expected} expected, got {loss.value!r:.64}")
        self.warn(method, Difference.MISREAD, field=loss.path, expected=loss.expected)

    def declared_result(self, transcoding: Transcoding, method: MethodDescriptor, answer: Answer) -> bytes:
        """Serializes a result as the method's output type. Warns if that drops an unknown enum name.

        Raises:
            Unreadable: the result has another type, or does not fit.
        """
        kind = method.output_type
        result = transcoding.serialized(kind, answer.type_url, answer.value)
        if is_json(answer.type_url) and has_enums(kind) and not self.has_warned(method, _RESULT_ENUM):
            for path, enum_type, value in unknown_names(kind, decode(answer.type_url, answer.value)):
                if enum_type is not None and self._is_first(method, _RESULT_ENUM):
                    fields: dict[str, Any] = {
                        "field": path,
                        "value": value[:_NAME_CHARS_MAX],
                        "enum": enum_type.full_name,
                    }
                    logs.event(_LOG, logging.WARNING, "contract.unknown_enum", method=method.full_name, **fields)
        return result

    def response_type(self, binding: Binding, answer: Answer) -> str:
        """Returns the type as which an action's result is written at a REST path."""
        return binding.method.output_type.full_name if self.is_on or is_nothing(answer.type_url) else answer.type_url

    def response(self, transcoding: Transcoding, binding: Binding, answer: Answer) -> HttpBody:
        """Converts an action's result to the body of a REST response.

        Raises:
            Unreadable: the result is too large, or does not fit its type.
        """
        method = binding.method
        if is_nothing(answer.type_url):
            return transcoding.write(binding, method.output_type.full_name, b"")
        is_declared = answer.type_url.rpartition("/")[2] == method.output_type.full_name
        if self.is_on and not is_declared:
            return self._declared_body(transcoding, binding, answer)
        body = transcoding.write(binding, answer.type_url, answer.value)
        if not is_declared and not self.has_warned(method, Difference.FIELDS):
            self._compare(transcoding, binding, answer, body)
        return body

    def _compare(self, transcoding: Transcoding, binding: Binding, answer: Answer, body: HttpBody) -> None:
        """Warns if the setting would change a response.

        Undeclared fields may be secrets, so they are reported even after a warning about a harmless difference, such as
        an empty list.
        """
        method, document = binding.method, json.loads(body.body)
        if isinstance(document, list) and binding.response_body:  # the action has returned only that field
            names = unknown_names(method.output_type, {binding.response_body: document})
        else:
            names = unknown_names(method.output_type, document)
        paths = (each.path[:_NAME_CHARS_MAX] for each in names if not each.enum)
        if undeclared := list(itertools.islice(dict.fromkeys(paths), _FIELDS_MAX)):
            self.warn(method, Difference.FIELDS, undeclared=undeclared)
            return
        if self.has_warned(method, Difference.RESPONSE):
            return
        fields: dict[str, Any] = {}
        try:
            declared = self._declared_body(transcoding, binding, answer)
        except Unreadable:  # its message may quote the result, so it is not logged
            fields["reason"] = f"the result is not a {method.output_type.full_name}"
        else:
            if not binding.gives_bytes(method.output_type.full_name) and json.loads(declared.body) == document:
                return
        self.warn(method, Difference.RESPONSE, **fields)

    def _declared_body(self, transcoding: Transcoding, binding: Binding, answer: Answer) -> HttpBody:
        result = self.declared_result(transcoding, binding.method, answer)
        return transcoding.write(binding, binding.method.output_type.full_name, result)

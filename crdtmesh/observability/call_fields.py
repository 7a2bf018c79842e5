"""The fields by which a log line names a call. Nodes and the hosts of all SDKs use the same names."""

import re
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.common.call_metadata import ATTEMPT_METADATA, JOB_ENDED_METADATA, JOB_METADATA, TRACEPARENT
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.observability import logs

# W3C Trace Context: version, trace id, parent id and flags. A later version may append fields.
_TRACEPARENT: Final = re.compile(r"[0-9a-f]{2}-(?!0{32})([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}(-[!-~]{1,256})?")


def call_fields(actor: tuple[str, str, str], action: str, metadata: Mapping[str, str]) -> dict[str, Any]:
    """Returns the fields of a call, without those that it does not have.

    Args:
        actor: its system, name and template. For an instance, the field `actor` is the template.
    """
    system, name, template = actor
    attempt = metadata.get(ATTEMPT_METADATA, "")
    fields = {
        "system": system,
        "actor": template or name,
        "instance": name if template else "",
        "action": action,
        "attempt": int(attempt) if attempt.isdecimal() and len(attempt) < 10 else 1,
        "operation_id": metadata.get(OPERATION_METADATA, ""),
        "job_id": metadata.get(JOB_METADATA) or metadata.get(JOB_ENDED_METADATA, ""),
        "trace_id": trace_id_of(metadata.get(TRACEPARENT, "")),
    }
    return {key: value for key, value in fields.items() if value}


def trace_id_of(traceparent: str) -> str:
    """Returns the trace id in a `traceparent`; empty if that is malformed."""
    match = _TRACEPARENT.fullmatch(traceparent)
    return match[1] if match else ""


class CallLogLimit:
    """Limits the lines about failed calls. The first of its kind in a minute does not compete with frequent lines."""

    def __init__(self, limit: logs.RateLimit) -> None:
        self._limit = limit
        self._is_rare = logs.RepeatFilter()
        self._rare_limit = logs.RateLimit(20.0)

    def __call__(self, fields: Mapping[str, Any], cause: str) -> bool:
        """Whether to log a failure of the call with these fields."""
        is_rare = self._is_rare(fields.get("actor", ""), fields.get("action", ""), cause)
        return (is_rare and self._rare_limit()) or self._limit()

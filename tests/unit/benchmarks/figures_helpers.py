"""What `test_figures` shares with other tests."""

import dataclasses
import json

from benchmarks.figures import results
from benchmarks.measures import Sample, compare

JOBS = compare(
    bench="other_systems",
    case="dramatiq_jobs",
    concurrency=64,
    base=("dramatiq", [Sample(rate=2000, cpu_us=400)]),
    subject=("crdtmesh", [Sample(rate=12345, cpu_us=800)]),
)
JOBS = dataclasses.replace(JOBS, base_fixed_rate_p99_ms=30, fixed_rate_p99_ms=7.5)
LINES = [json.loads(JOBS.to_json(is_compiled=False))]
RUN = results.Run("dramatiq", "plain", "abc", "a machine", {"dramatiq": "2.0"}, 1.0, LINES)

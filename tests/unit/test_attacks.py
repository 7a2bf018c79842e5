"""The tables of attacks, anomalies and rules name tests that exist."""

from pathlib import Path

from tests import anomalies, rules
from tests.attacks.table import ROWS

ROOT = Path(__file__).parents[2]


def test_every_row_has_tests_that_exist() -> None:
    for row in ROWS:
        assert row.tests, row.attack
        for test in row.tests:
            path, _, name = test.partition("::")
            assert f"def {name}(" in (ROOT / path).read_text(), test


def test_every_anomaly_has_tests_that_exist() -> None:
    tests = {
        "types": ROOT / "tests" / "unit" / "crdtmesh" / "crdts",
        "replication": ROOT / "tests" / "unit" / "crdtmesh" / "replication",
    }
    found = {layer: "".join(path.read_text() for path in folder.rglob("test_*.py")) for layer, folder in tests.items()}

    for row in anomalies.ROWS:
        assert row.types or row.replication, row.anomaly
        assert all(f"def {name}(" in found["types"] for name in row.types), row.anomaly
        assert all(f"def {name}(" in found["replication"] for name in row.replication), row.anomaly


def test_every_rule_has_a_file_and_a_test() -> None:
    for row in rules.ROWS:
        path, _, name = row.test.partition("::")
        assert (ROOT / row.file).exists(), row.question
        assert f"def {name}(" in (ROOT / path).read_text(), row.question


def test_security_policy_lists_exactly_the_remaining_risks() -> None:
    section = (ROOT / "SECURITY.md").read_text().partition("## Known attacks\n")[2]
    listed = [line for line in section.splitlines() if line.startswith("| ")][1:]

    assert [f"| {row.attack} | {row.limit} |" for row in ROWS if row.limit] == listed

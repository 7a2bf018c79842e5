"""The comparison of SDKs finds a known difference. `make test-previous` names this file, which needs git's history."""

from tests.previous.sdk_comparison import compare


def test_go_job_books_twice_across_the_upgrade_to_0_8_unless_its_call_is_named():
    found = compare("go", "c086c4d5", "6332d61c")
    assert "after the upgrade, a retried job applies its unnamed call with message-1 2 times" in found
    assert [] == [each for each in found if "its named call" in each]

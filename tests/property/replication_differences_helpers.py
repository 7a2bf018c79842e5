"""What `test_replication_differences` shares with other tests."""

from __future__ import annotations

from hypothesis import settings

EXAMPLES = settings.get_profile(settings.get_current_profile_name()).max_examples

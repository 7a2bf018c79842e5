"""Excludes the tests that need the git history if this checkout lacks it."""

from tests.interop.released import has_release

# A shallow clone and a source archive have no history to take the earlier release from.
collect_ignore = [] if has_release() else ["test_mixed_mesh.py", "test_released_replica.py"]

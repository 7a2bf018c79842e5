"""A pytest plugin that puts moved internal names back, so that the test files which import them still run."""

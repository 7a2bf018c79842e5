"""A pytest plugin that puts moved and removed names back, so that the test files which import them still run."""

import crdtmesh.sdk

# previous release: its tests import this class, and name it in `filterwarnings` marks. Nothing issues it.
crdtmesh.sdk.StateWarning = type("StateWarning", (UserWarning,), {})

"""Entry point of `python -m crdtmesh.sdk.host`; the code is in `host.py`."""

import sys

from crdtmesh.sdk.host.host import main

sys.exit(main(owns_process=True))

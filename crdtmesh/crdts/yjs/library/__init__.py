"""Adapters for the Yjs library pycrdt, which an extra installs: `pip install 'crdtmesh[text]'`.

`crdtmesh.crdts.yjs.text` decides which data is replicated, and when a text begins and ends. This package only applies
updates with the library. `crdts.yjs.text` imports it when a text is first changed or read.
"""

import re
from importlib.metadata import PackageNotFoundError, version
from typing import Final

# Earlier releases lose characters. The version is checked here because other packages, such as Jupyter's, may install
# an older pycrdt.
_OLDEST: Final = (0, 14)

try:
    _found = version("pycrdt")
except PackageNotFoundError as _error:
    raise ImportError("it is not installed") from _error
if tuple(map(int, re.findall(r"\d+", _found)[:2])) < _OLDEST:
    raise ImportError(f"release {'.'.join(map(str, _OLDEST))} or a later one expected, {_found} found")

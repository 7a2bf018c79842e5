"""Service links: environment variables that Kubernetes and Docker derive from the names of other services.

For a Service named `crdtmesh` at port 9980, each pod of the namespace gets `CRDTMESH_PORT=tcp://10.43.1.2:9980`,
`CRDTMESH_SERVICE_HOST` and more. A Service named `crdtmesh-grpc` produces `CRDTMESH_GRPC_PORT`, which is also the name
of a setting. `docker run --link` adds `CRDTMESH_NAME=/web/crdtmesh` and `CRDTMESH_ENV_*`. None of these variables is
meant as a setting of this node.
"""

import re
from collections.abc import Mapping
from typing import Final

_NAMES: Final = re.compile(
    r"\w+_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_(ADDR|PORT|PROTO))?)|CRDTMESH_(\w+_)?ENV_\w+"
)
_ADDRESS: Final = re.compile(r"(tcp|udp|sctp)://\S+")
_LINKED_NAME: Final = re.compile(r"/[^/]+/[^/]+")


def without_service_links(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the environment without service links."""
    return {name: value for name, value in environment.items() if not _is_service_link(name, value)}


def _is_service_link(name: str, value: str) -> bool:
    if _NAMES.fullmatch(name):
        return True
    form = _ADDRESS if name.endswith("_PORT") else _LINKED_NAME if name.endswith("_NAME") else None
    return form is not None and form.fullmatch(value) is not None

"""The application that the nodes run: the opaque actor that black-box clients call."""

from __future__ import annotations

from crdtmesh.sdk.actors.system import System
from simulations.blackbox.actors import declare

system = System("hosts")
declare(system)

"""The images that the kubelet stand-in knows. Each is a command and variables; the files are this machine's."""

from __future__ import annotations

from typing import NamedTuple

from tests.e2e.deployment.container_helpers import instruction, settings
from tests.kubernetes.control_plane import ROOT


class Image(NamedTuple):
    entrypoint: list[str]
    arguments: list[str]
    environment: dict[str, str]
    folder: str


def node_image(**variables: str) -> Image:
    return Image(
        instruction("ENTRYPOINT"), instruction("CMD"), {"HOME": "/data", **settings("node"), **variables}, "/data"
    )


def shop_image(version: str) -> Image:
    host = ["python", "-m", "crdtmesh.sdk.host", "tests.kubernetes.shop:system"]
    return Image(host, [], {"HOME": "/tmp", "PYTHONPATH": str(ROOT), "SHOP_VERSION": version}, "/")


IMAGES = {
    "crdtmesh": node_image(),
    "example.com/shop:1": shop_image("1"),
    "example.com/shop:2": shop_image("2"),
    "example.com/shop:hung": shop_image("hung"),
    "example.com/shop-embedded:3": node_image(
        CRDTMESH_ACTORS="tests.kubernetes.shop:system", PYTHONPATH=str(ROOT), SHOP_VERSION="3"
    ),
}

"""Wraps bytes in a UDP/IPv4 header, so that traffic of the proxies can be read with the tools for captures."""

from __future__ import annotations

import socket
import struct


def datagram(source: str, target: str, data: bytes, *, port: int = 7946) -> bytes:
    """Builds an IPv4 packet without checksums, which capture tools treat as checksum offloading.

    `data` is truncated to 65,507 bytes, and `port` is used for both source and target.
    """
    kept = data[:65_507]
    transport = struct.pack(">HHHH", port, port, len(kept) + 8, 0)
    addresses = socket.inet_aton(source) + socket.inet_aton(target)
    header = struct.pack(">BBHHHBBH", 0x45, 0, len(kept) + 28, 0, 0, 64, socket.IPPROTO_UDP, 0)
    return header + addresses + transport + kept

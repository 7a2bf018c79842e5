"""Decides whether a TCP connection from loopback belongs to a trusted user.

Trusted are this process's user, root, and the listed members of this process's group. Proxies and the machine's other
accounts are *strangers*. Only Linux reports who owns a connection, through the socket diagnostics that `ss` uses
(`man 7 sock_diag`). No library offers that: psutil scans all sockets, and reports no user. Where the kernel cannot
answer, every caller is trusted.

Answers are not cached by address, because gRPC reports no closed connections, and a port can pass to another user.
"""

import contextlib
import errno
import functools
import os
import socket
import struct
import sys
import time
from typing import Final, NamedTuple

type Address = tuple[str, int]


class Stranger(NamedTuple):
    """The untrusted owner of a connection.

    Attributes:
        who: describes the owner in a message.
        usermod: the command that makes the owner trusted; empty if the owner is unknown.
        is_gone: no process has the socket, usually because the caller has closed it.
    """

    who: str
    usermod: str = ""
    is_gone: bool = False


_UNKNOWN: Final = Stranger("a user that the kernel could not name")
_GONE: Final = Stranger("a connection that no process of this machine owns", is_gone=True)

# Errors that say nothing about the kernel's abilities.
_SHORTAGES: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS})

# How long a group's members are remembered. A lookup may ask a directory server, which is too slow for each request.
_MEMBERS_S: Final = 2
_USERS_MAX: Final = 256

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_TCP_LISTEN: Final = 10
_ALL_BITS: Final = 0xFFFFFFFF  # as a mask, all TCP states; as a cookie, none
# `nlmsghdr` and `inet_diag_req_v2`: length, type, flags; family, protocol, states; ports, hosts, cookie.
_REQUEST: Final = struct.Struct("=IHH8x BBxxI 4s16s16s4xII")
# `nlmsghdr` and `inet_diag_msg`: type; state, user, inode.
_REPLY: Final = struct.Struct("=4xH10x xB62xII")


def stranger_at(peer: Address, own: Address) -> Stranger | None:
    """Returns the owner of the connection from `peer` to `own`, or None if that user is trusted."""
    try:
        if not _has_diagnostics():
            return None
        user = _owner(peer, own)
    except OSError:  # any caller can use up the descriptors, so a failure must not admit it
        return _UNKNOWN
    return _GONE if user is None else _as_stranger(user, int(time.monotonic()) // _MEMBERS_S)


def lacks_diagnostics() -> bool:
    """Whether this is a Linux whose kernel or sandbox does not report the owners of connections."""
    with contextlib.suppress(OSError):
        return sys.platform == "linux" and not _has_diagnostics()
    return False


if sys.platform == "linux":
    import grp
    import pwd

    @functools.cache
    def _has_diagnostics() -> bool:
        """Tests the kernel with a connection, because without diagnostics it replies as for a closed one.

        Raises:
            OSError: the test is not possible now.
        """
        with (
            socket.create_server(("127.0.0.1", 0)) as server,
            socket.create_connection(server.getsockname(), timeout=1) as client,
        ):
            try:
                return _owner(client.getsockname(), client.getpeername()) == os.geteuid()
            except OSError as error:
                if error.errno in _SHORTAGES:
                    raise
                return False

    def _owner(peer: Address, own: Address) -> int | None:
        """Returns the user id of the peer's socket, or None if no process has that socket."""
        hosts = [_packed(host) for host in (peer[0], own[0])]
        request = _REQUEST.pack(
            *(_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST),
            *(socket.AF_INET if len(hosts[0]) == 4 else socket.AF_INET6, socket.IPPROTO_TCP, _ALL_BITS),
            *(struct.pack("!HH", peer[1], own[1]), *hosts, _ALL_BITS, _ALL_BITS),
        )
        with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
            kernel.send(request)
            reply = kernel.recv(4_096, socket.MSG_DONTWAIT)  # the kernel replies within `send`
        kind, state, user, inode = _REPLY.unpack_from(reply.ljust(_REPLY.size, b"\0"))
        # Without such a connection, the kernel reports a listener on its port. It reports a closed socket as root's.
        return user if kind == _SOCK_DIAG_BY_FAMILY and state != _TCP_LISTEN and inode else None

    def _packed(host: str) -> bytes:
        host = host.removeprefix("::ffff:")
        return socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host)

    @functools.lru_cache(_USERS_MAX)
    def _as_stranger(user: int, _period: int) -> Stranger | None:
        """Returns None for a trusted user. `_period` only makes the cached result expire."""
        if user in (0, os.geteuid()):
            return None
        try:
            name, group = pwd.getpwuid(user).pw_name, grp.getgrgid(os.getegid())
        except KeyError:
            return Stranger(f"user {user}")
        return None if name in group.gr_mem else Stranger(f"user {name}", f"sudo usermod -aG {group.gr_name} {name}")

else:

    def _has_diagnostics() -> bool:
        return False

    def _owner(peer: Address, own: Address) -> int | None:
        raise NotImplementedError

    def _as_stranger(user: int, _period: int) -> Stranger | None:
        raise NotImplementedError

"""Starts one container's command: `python -I -S container.py SPEC`, where SPEC is JSON.

The process joins its pod's network, gets a root folder of its own with this machine's programs and the container's
volumes, and becomes the container's user. It creates no file outside the test bed's folder.
"""

import ctypes
import json
import os
import sys

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
MS_RDONLY, MS_REMOUNT, MS_BIND, MS_REC = 0x1, 0x20, 0x1000, 0x4000
LIBC = ctypes.CDLL(None, use_errno=True)


def check(result: int, what: str) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), what)


def mount(source: str, target: str, flags: int, kind: bytes | None = None) -> None:
    check(LIBC.mount(source.encode(), target.encode(), kind, ctypes.c_ulong(flags), None), target)


def main(spec: dict) -> None:
    check(LIBC.setns(os.open(spec["network"], os.O_RDONLY), CLONE_NEWNET), spec["network"])
    check(LIBC.unshare(CLONE_NEWNS), "unshare")
    root = spec["root"]
    os.umask(0o022)
    mount("tmpfs", root, 0, b"tmpfs")
    os.mkdir(f"{root}/tmp")
    os.chmod(f"{root}/tmp", 0o1777)
    for source, target, is_read_only in spec["mounts"]:
        if os.path.isdir(source):
            os.makedirs(root + target, exist_ok=True)
        mount(source, root + target, MS_BIND | MS_REC)
        if is_read_only:
            mount("", root + target, MS_BIND | MS_REMOUNT | MS_RDONLY)
    os.makedirs(root + spec["folder"], exist_ok=True)
    os.chroot(root)
    os.chdir(spec["folder"])
    os.setgroups(spec["groups"])
    os.setgid(spec["user"])
    os.setuid(spec["user"])
    os.execvpe(spec["command"][0], spec["command"], spec["environment"])


if __name__ == "__main__":
    main(json.loads(sys.argv[1]))

"""Creates files so that a command which root runs takes nothing away from the node's user.

- A file that replaces another gets that file's owner, group and mode.
- A new file or folder inside the node's data or identity folder gets the owner and group of that folder.

The node's user controls these folders and may put links there. An owner is therefore changed only by descriptor, only
on what this process has just created, and never because of what a link points to. Other users' processes are not
affected. If the file system refuses the change, as NFS may, the file stays root's.
"""

import contextlib
import os
import stat
import sys
from pathlib import Path
from typing import Final

_FILE_MODE: Final = 0o600
_FOLDER_MODE: Final = 0o700

# Like the umask, this belongs to the process: a command serves one node, and creates files in many layers.
_node_folders: Final[list[Path]] = []


def is_root() -> bool:
    """Whether this process can create files that the node's user cannot open."""
    return sys.platform != "win32" and os.geteuid() == 0


def set_node_folders(*folders: Path) -> None:
    """Names the data and identity folders of the node for which this process runs."""
    _node_folders[:] = folders


def create_file(path: Path, flags: int, *, replaces: Path | None = None) -> int:
    """Creates a private file, and returns its descriptor. Raises `FileExistsError` if the name is taken.

    Args:
        replaces: the name to which the caller will rename the file.
    """
    descriptor = os.open(path, flags | os.O_CREAT | os.O_EXCL, _FILE_MODE)
    if is_root():
        with contextlib.suppress(OSError):
            if replaces is not None and os.path.lexists(replaces):
                _imitate(descriptor, replaces.lstat())
            else:
                _give_to_node(descriptor, path)
    return descriptor


def open_or_create(path: Path, flags: int) -> int:
    """Opens a file, and returns its descriptor. A missing file is created as by `create_file`."""
    if is_root():
        with contextlib.suppress(FileExistsError):
            return create_file(path, flags)
    return os.open(path, flags | os.O_CREAT, _FILE_MODE)


def create_folder(path: Path) -> None:
    """Creates a private folder and its parents, unless it exists."""
    missing = [folder for folder in (path, *path.parents) if not os.path.lexists(folder)] if is_root() else []
    for folder in reversed(missing):
        with contextlib.suppress(FileExistsError):
            folder.mkdir(mode=_FOLDER_MODE if folder == path else 0o777)
            with contextlib.suppress(OSError), contextlib.ExitStack() as opened:
                descriptor = _open_folder(folder, opened)
                # Another folder may have been renamed to this name since the `mkdir`.
                if os.fstat(descriptor).st_uid == 0 and not os.listdir(descriptor):
                    _give_to_node(descriptor, folder)
    path.mkdir(mode=_FOLDER_MODE, parents=True, exist_ok=True)


def _imitate(descriptor: int, replaced: os.stat_result) -> None:
    # The successor of a link stays root's, because it may hold secrets that were read through the link.
    if sys.platform != "win32" and stat.S_ISREG(replaced.st_mode):
        os.fchown(descriptor, replaced.st_uid, replaced.st_gid)
        os.fchmod(descriptor, replaced.st_mode & 0o777)


def _give_to_node(descriptor: int, path: Path) -> None:
    """Gives a new file or folder the owner of the innermost node folder that contains it, if there is one."""
    parent = Path(os.path.realpath(path.parent))
    folders = [folder for folder in map(os.path.realpath, _node_folders) if parent.is_relative_to(folder)]
    if not folders:
        return
    folder = Path(max(folders, key=len))
    # The names may have changed since they were resolved, so walk down to the file again by descriptors.
    with contextlib.ExitStack() as opened:
        current = _open_folder(folder, opened)
        owner = os.fstat(current)
        for name in parent.relative_to(folder).parts:
            current = _open_folder(Path(name), opened, parent=current)
        found = os.stat(path.name, dir_fd=current, follow_symlinks=False)
        if sys.platform != "win32" and owner.st_uid != 0 and os.path.samestat(found, os.fstat(descriptor)):
            os.fchown(descriptor, owner.st_uid, owner.st_gid)


def _open_folder(path: Path, opened: contextlib.ExitStack, *, parent: int | None = None) -> int:
    flags = os.O_RDONLY
    if sys.platform != "win32":
        flags |= os.O_DIRECTORY | os.O_NOFOLLOW
    descriptor = os.open(path, flags, dir_fd=parent)
    opened.callback(os.close, descriptor)
    return descriptor

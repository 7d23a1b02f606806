"""Adds missing files to a folder, and sets them aside again. It needs Python 3.6. The first argument is the name of a function in VERBS.

A list has paths below the folder, which each end with NUL. In the list of wanted paths, "+" precedes what is copied whole, and "-" what
is left out of that. A part is the folder with the copies from one backup, and PART.paths lists them.
"""

import ctypes
import errno
import glob
import os
import stat
import subprocess
import sys

JOURNAL_SUFFIXES = (b"-wal", b"-shm", b"-journal")
RENAME_NOREPLACE = 1
# The place is taken, or the way to it is gone, or now leads through a link or to another file system.
PLACE_HAS_CHANGED = (errno.EEXIST, errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EXDEV)

libc = ctypes.CDLL(None, use_errno=True)


def read_list(path):
    with open(path, "rb") as file:
        return file.read().split(b"\0")[:-1]


def write_list(path, names):
    with open(path + b".new", "wb") as file:
        file.write(b"".join(name + b"\0" for name in names))
        file.flush()
        os.fsync(file.fileno())
    os.rename(path + b".new", path)


def open_parent(path):
    """Opens the folder of a path below the working directory. It follows no link, even if a program replaces a folder meanwhile."""
    folder = os.open(".", os.O_PATH)
    for name in path.split(b"/")[:-1]:
        try:
            below = os.open(name or b".", os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=folder)
        finally:
            os.close(folder)
        folder = below
    return folder


def try_in_parent(path, act):
    """Calls act with the folder and the name of a path, and reports whether its place was as expected."""
    try:
        folder = open_parent(path)
        try:
            act(folder, os.path.basename(path))
        finally:
            os.close(folder)
    except OSError as error:
        if error.errno not in PLACE_HAS_CHANGED:
            raise
        return False
    return True


def rename_without_replacing(from_folder, old, to_folder, new):
    if libc.renameat2(from_folder, old, to_folder, new, RENAME_NOREPLACE):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), new)


def is_file(path):
    return os.path.isfile(path) and not os.path.islink(path)


def walk(path):
    paths = [path]
    while paths:
        path = paths.pop()
        status = os.lstat(path)
        yield path, status
        if stat.S_ISDIR(status.st_mode):
            paths += [os.path.join(path, name) for name in os.listdir(path)]


def select(wanted):
    """Returns the wanted paths that the backup in the working directory has, each followed by its journals, and what to leave out."""
    paths, left_out = [], set()
    for entry in read_list(wanted):
        path = entry[1:]
        if b".." in path.split(b"/") or path.startswith(b"/"):
            continue
        if entry.startswith(b"-"):
            left_out.add(path)
        elif try_in_parent(path, lambda folder, name: os.lstat(name, dir_fd=folder)):
            paths.append(path)
            paths += [path + suffix for suffix in JOURNAL_SUFFIXES if is_file(path) and is_file(path + suffix)]
    return paths, left_out


def measure(wanted):
    """Prints the KiB and the inodes that the copies need."""
    paths, left_out = select(wanted)
    blocks = {status.st_ino: status.st_blocks for path in paths for name, status in walk(path) if name not in left_out}
    print(sum(blocks.values()) // 2, len(blocks))


def prepare(wanted, part):
    """Makes the copies, without the contents of their files."""
    paths, left_out = select(wanted)
    copy = ["xargs", "-0r", "cp", "-a", "--attributes-only", "--preserve=xattr", "--parents", "-t", part, "--"]
    subprocess.run(copy, input=b"\0".join(paths), check=True)
    for copy, status in walk(part):
        if stat.S_ISDIR(status.st_mode):  # cp lets a folder inherit a set-group-ID bit
            os.chmod(copy, stat.S_IMODE(os.lstat(b"." + copy[len(part) :]).st_mode))

    os.chdir(part)
    for path in left_out:
        is_removed = try_in_parent(path, lambda folder, name: os.unlink(name, dir_fd=folder))
        folder = os.path.dirname(path)
        while is_removed and folder and not os.listdir(folder):  # all its files have moved
            os.rmdir(folder)
            folder = os.path.dirname(folder)
    write_list(part + b".paths", filter(os.path.lexists, paths))


def describe(status):
    content = None if stat.S_ISDIR(status.st_mode) else (status.st_size, int(status.st_mtime))
    return status.st_mode, status.st_uid, status.st_gid, content


def verify(part):
    """Prints the first copy that differs from the backup."""
    for path in read_list(part + b".paths"):
        for name, status in walk(os.path.join(part, path)):
            if describe(status) != describe(os.lstat(name[len(part) + 1 :])):
                print(name)
                return


def add(entry, folder):
    """Moves the copies into a folder, and then writes the list of those that have left their parts. What is there stays."""
    if os.path.exists(entry + b"/added"):
        return

    added = []
    for listed in sorted(glob.glob(glob.escape(entry) + b"/adding/*.paths")):
        part = listed[: -len(b".paths")]
        database, has_database = None, False
        for path in read_list(listed):
            copy = os.path.join(part, path)
            is_journal = database is not None and path in [database + suffix for suffix in JOURNAL_SUFFIXES]
            if os.path.lexists(copy) and (has_database or not is_journal):
                try_in_parent(folder + b"/" + path, lambda parent, name: rename_without_replacing(parent, copy, parent, name))

            has_left = not os.path.lexists(copy)
            if has_left:
                added.append(path)
            if not is_journal:
                database, has_database = path, has_left

    libc.syncfs(os.open(entry, os.O_RDONLY))
    write_list(entry + b"/added", added)


def set_aside(entry, folder):
    """Moves the added paths out of a folder. One that is set aside already has been created again, and stays."""
    for path in reversed(read_list(entry + b"/added")):  # a journal never remains without its database
        aside = os.path.join(entry, b"undoing", path)
        os.makedirs(os.path.dirname(aside), exist_ok=True)
        try_in_parent(folder + b"/" + path, lambda parent, name: rename_without_replacing(parent, name, parent, aside))


VERBS = {"measure": measure, "prepare": prepare, "verify": verify, "add": add, "set-aside": set_aside}
VERBS[sys.argv[1]](*map(os.fsencode, sys.argv[2:]))

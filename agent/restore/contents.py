"""Copies the contents of the files at a path into their empty copies below a folder, which are its two arguments.

It reads the files in the order in which they lie on the disk. In the order of their names, it would read the archive many times.
"""

import errno
import fcntl
import os
import shutil
import stat
import struct
import sys

FS_IOC_FIEMAP = 0xC020660B


def find_files(path, copies):
    """Returns one name of each copy whose original has content, by its inode."""
    files, paths = {}, [path]
    while paths:
        path = paths.pop()
        status = os.lstat(os.path.join(copies, path))
        if stat.S_ISDIR(status.st_mode):
            paths += [os.path.join(path, name) for name in os.listdir(os.path.join(copies, path))]
        elif stat.S_ISREG(status.st_mode) and os.lstat(path).st_size > 0:
            files[status.st_ino] = path
    return files


def find_first_block(path):
    with open(path, "rb", 0) as file:
        extents = fcntl.ioctl(file, FS_IOC_FIEMAP, struct.pack("2Q8xI60x", 0, 2**63, 1))
    return struct.unpack_from("40xQ", extents)[0]


def copy_data(source, copy):
    """Keeps the holes."""
    size = os.fstat(source).st_size
    offset = 0
    while offset < size:
        try:
            offset = os.lseek(source, offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            break

        end = os.lseek(source, offset, os.SEEK_HOLE)
        os.lseek(copy, offset, os.SEEK_SET)
        offset += os.sendfile(copy, source, offset, end - offset)
    os.ftruncate(copy, size)


for name in sorted(find_files(*map(os.fsencode, sys.argv[1:])).values(), key=find_first_block):
    target = os.path.join(os.fsencode(sys.argv[2]), name)
    with open(name, "rb", 0) as source, open(target, "r+b", 0) as copy:
        copy_data(source.fileno(), copy.fileno())
    shutil.copystat(name, target)  # a write changes the time, and drops the capabilities

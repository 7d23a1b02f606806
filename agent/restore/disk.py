"""Shows a disk that the host agent serves on stdin and stdout as a file, while a command runs. It needs Python 3.6.

The arguments are the file, the size of the disk, the seconds that a read may take, and the command. Writes stay in memory.
The command must mount the file in a mount namespace of its own. Otherwise this process could not end while it is mounted.
serve.go describes the protocol, and the kernel's fuse.h the structures.
"""

import contextlib
import ctypes
import errno
import os
import select
import signal
import struct
import subprocess
import sys
import threading

SECTOR = 512
MAX_REQUEST = 1 << 20
MAX_WRITTEN = 256 << 20
FORGET, GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, FLUSH, INIT, INTERRUPT, BATCH_FORGET = 2, 3, 14, 15, 16, 18, 20, 25, 26, 36, 42
BIG_WRITES, MAX_PAGES = 1 << 5, 1 << 22

path, size, seconds = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
written = {}
connection = threading.Lock()


def send(kind, number, length, data=b""):
    sys.stdout.buffer.write(struct.pack(">cQI", kind, number, length) + data)
    sys.stdout.buffer.flush()


def finish(code, output):
    with connection:
        send(b"E", code, len(output), output)
        os._exit(0)


def abort(reason):
    """The kernel fails all reads of the file when this process has ended."""
    try:
        os.killpg(command.pid, signal.SIGKILL)
        os.write(2, reason.encode() + b"\n")
    finally:
        os._exit(1)


def read(offset, length):
    length = max(0, min(length, size - offset))
    with connection:
        signal.setitimer(signal.ITIMER_REAL, seconds)
        send(b"R", offset, length)
        data = bytearray(sys.stdin.buffer.read(length))
        signal.setitimer(signal.ITIMER_REAL, 0)
    if len(data) != length:
        abort("the host agent has ended the connection")

    for at in range(0, length, SECTOR):
        if offset + at in written:
            data[at : at + SECTOR] = written[offset + at]
    return data


def write(offset, data):
    for at in range(0, len(data), SECTOR):
        written[offset + at] = data[at : at + SECTOR]
    if len(written) * SECTOR > MAX_WRITTEN:
        abort("the recovery of the saved files needs too much memory")


def answer(operation, body):
    """Returns None for an operation that the file lacks."""
    if operation == INIT:
        return struct.pack("<4I2HIIH34x", 7, 31, MAX_REQUEST, BIG_WRITES | MAX_PAGES, 0, 0, MAX_REQUEST, 1, MAX_REQUEST // 4096)
    if operation == GETATTR:
        return struct.pack("<Q8x3Q36x2I20x", 3600, 1, size, size // SECTOR, 0o100600, 1)
    if operation == OPEN:
        return bytes(16)
    if operation == READ:
        return read(*struct.unpack_from("<8xQI", body))
    if operation == WRITE:
        offset, length = struct.unpack_from("<8xQI", body)
        write(offset, body[40 : 40 + length])
        return struct.pack("<I4x", length)
    return b"" if operation in (RELEASE, FSYNC, FLUSH) else None


def serve(fuse):
    try:
        while True:
            request = os.read(fuse, MAX_REQUEST + 4096)
            operation, unique = struct.unpack_from("<4xIQ", request)
            if operation in (FORGET, INTERRUPT, BATCH_FORGET):
                continue

            data = answer(operation, request[40:])
            error = -errno.ENOSYS if data is None else 0
            os.write(fuse, struct.pack("<IiQ", 16 + len(data or b""), error, unique) + (data or b""))
    except Exception as error:
        abort(repr(error))


def await_hang_up():
    poll = select.poll()
    poll.register(sys.stdin, select.POLLRDHUP)
    poll.poll()
    abort("the host agent has ended the connection")


def read_further_ahead():
    """The default of 128 KiB needs many round trips. A container cannot change it."""
    with contextlib.suppress(OSError), open("/sys/class/bdi/0:%d/read_ahead_kb" % os.minor(os.stat(path).st_dev), "w") as setting:
        setting.write(str(MAX_REQUEST // 1024))


def mount():
    open(path, "a").close()
    fuse = os.open("/dev/fuse", os.O_RDWR)
    options = b"fd=%d,rootmode=100000,user_id=0,group_id=0" % fuse
    if ctypes.CDLL(None, use_errno=True).mount(b"hl-restore", path.encode(), b"fuse", 0, options):
        raise OSError(os.strerror(ctypes.get_errno()))
    return fuse


sys.stdout.buffer.write(b"\nhl-restore disk 1\n")
with open("/proc/self/oom_score_adj", "w") as score:  # without memory, the kernel must not end an application
    score.write("1000")
try:
    device = mount()
except OSError:
    finish(3, b"no-fuse")

command = subprocess.Popen(sys.argv[4:], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, start_new_session=True)
signal.signal(signal.SIGALRM, lambda *_: abort("the host agent does not respond"))
threading.Thread(target=serve, args=(device,)).start()
threading.Thread(target=await_hang_up).start()
read_further_ahead()
result, _ = command.communicate()
finish(command.returncode % 256, result)

"""Checks the SQLite databases below the working directory, which is in the copy of a backup. It needs Python 3.6.

The arguments are the seconds that one database may take, the folders to leave out, and with a leading slash the files that were
databases at an earlier test. The output is a VolumeContent as JSON.
Each database is intact, damaged or unchecked. Damage needs proof that does not depend on the application's own code.
"""

import json
import os
import re
import signal
import stat
import sys
from urllib.parse import quote_from_bytes

try:
    import sqlite3
except ImportError:
    print(json.dumps({"unchecked": ["SQLite databases: python3 in the guest has no module sqlite3"]}))
    sys.exit()

INTACT, DAMAGED, UNCHECKED = "intact", "damaged", "unchecked"
MAX_ENTRIES = 20
MAX_DATABASES, MAX_NAME_LENGTH = 100, 300  # the names come back on a command line
DATABASE_MAGIC = b"SQLite format 3\0"
DATABASE_NAME = re.compile(rb"\.(db|sqlite[^/]*)$")
MIN_PAGE_SIZE = 512
JOURNAL_MAGIC = bytes.fromhex("d9d505f920a163d7")
STRUCTURE_FINDING = "*** in database "
MISSING_COLLATION = re.compile(r"no such collation sequence: (.*)")
INDEX_FINDING = re.compile(r"(row \d+ missing from|non-unique entry in|wrong # of entries in) index (.*)", re.DOTALL)


def decode(raw):
    return raw.decode("utf-8", "backslashreplace")


def confine():
    """SQLite's recovery deletes a file that a journal names. A later import would run a file of the volume."""
    sys.meta_path.clear()
    os.chroot(".")
    os.chdir("/")


def read_at(path, offset, size):
    file = os.open(path, os.O_RDONLY | os.O_NOATIME)
    try:
        return os.pread(file, size, offset)
    finally:
        os.close(file)


def may_be_database(path, status):
    """A look into each file would read the archive again. A database has whole pages, unless it is cut short."""
    has_pages = status.st_size % MIN_PAGE_SIZE == 0
    return stat.S_ISREG(status.st_mode) and (has_pages or DATABASE_NAME.search(path))


def check_all(seconds, left_out, known, databases):
    """Yields the path, the verdict and the reason for each database, and for what cannot be read. It adds to databases."""
    paths = [b"/"]
    while paths:
        path = paths.pop()
        try:
            status = os.lstat(path)
            if stat.S_ISDIR(status.st_mode) and path not in left_out:
                paths += [os.path.join(path, name) for name in sorted(os.listdir(path), reverse=True)]
            elif may_be_database(path, status) and read_at(path, 0, len(DATABASE_MAGIC)) == DATABASE_MAGIC:
                databases.append(path)
                yield (path, *check_file(path, seconds))
            elif path in known and stat.S_ISREG(status.st_mode):  # it is empty, cut short, or has lost its header
                yield path, DAMAGED, ""
        except FileNotFoundError:  # SQLite has removed a journal
            pass
        except OSError as error:
            yield path, UNCHECKED, error.strerror


def check_file(path, seconds):
    if any(read_at(path, 20, 1)):
        return UNCHECKED, "its pages have reserved bytes, as for encryption"
    for suffix in (b"-journal", b"-wal"):
        if os.path.lexists(path + suffix) and not stat.S_ISREG(os.lstat(path + suffix).st_mode):
            return UNCHECKED, "its %s is not a regular file" % decode(suffix)

    doubt = why_recovery_may_fail(path)
    verdict, reason = check_in_child(path, seconds)
    if verdict == DAMAGED and doubt:
        return UNCHECKED, doubt
    return verdict, reason


def why_recovery_may_fail(path):
    """Says why the application may be able to roll back a transaction that this script cannot, or returns ""."""
    if os.lstat(path).st_nlink > 1:
        return "it has several names, and its journal may have another one"

    # Such a journal ends with the path of a super-journal, which is valid only in the application's container.
    journal = path + b"-journal"
    size = os.path.getsize(journal) if os.path.exists(journal) else 0
    if size > len(JOURNAL_MAGIC) and read_at(journal, size - len(JOURNAL_MAGIC), len(JOURNAL_MAGIC)) == JOURNAL_MAGIC:
        return "it was in a transaction with other databases"
    return ""


def check_in_child(path, seconds):
    """Survives a crash of SQLite, and a check that never ends."""
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            signal.setitimer(signal.ITIMER_REAL, seconds)
            os.write(writer, json.dumps(check_database(path)).encode())
        finally:
            os._exit(0)

    os.close(writer)
    with open(reader, "rb") as pipe:
        answer = pipe.read()
    _, status = os.waitpid(child, 0)

    if os.WIFSIGNALED(status) and os.WTERMSIG(status) == signal.SIGALRM:
        return UNCHECKED, "the check took more than %g seconds" % seconds
    if status != 0 or not answer:
        return UNCHECKED, "the check has crashed"
    return json.loads(decode(answer))


def check_database(path):
    try:
        # It must be writable, so that SQLite can roll back the transaction that the backup has interrupted.
        db = sqlite3.connect("file:%s?mode=rw" % quote_from_bytes(path), uri=True)
        db.text_factory = decode
        db.execute("PRAGMA locking_mode = EXCLUSIVE")  # then SQLite ignores the file -shm
        db.execute("PRAGMA ignore_check_constraints = ON")

        return check_integrity(db)
    except sqlite3.Error as error:
        return DAMAGED if is_malformed(error) else UNCHECKED, str(error)


def is_malformed(error):
    """Python has SQLite's error codes only since 3.11. A schema that is too new has the same code, but another text."""
    return str(error) == "database disk image is malformed"


def check_integrity(db):
    try:
        # With the default of 100, findings that prove nothing could hide one that does.
        for (finding,) in db.execute("PRAGMA integrity_check(1000000)"):
            if is_proof(db, finding):
                return DAMAGED, ""
    except sqlite3.OperationalError as error:  # the application has its own collation or function
        return check_structure(db, str(error))

    if finding != "ok":
        return UNCHECKED, "only its application can judge this: " + finding
    return open_virtual_tables(db)


def check_structure(db, reason):
    """quick_check does not compare the entries of an index, but it needs each collation to exist."""
    try:
        findings = db.execute("PRAGMA quick_check(1000000)").fetchall()
    except sqlite3.OperationalError as error:
        missing = MISSING_COLLATION.fullmatch(str(error))
        if not missing:
            raise
        db.create_collation(missing.group(1), lambda a, b: (a > b) - (a < b))
        return check_structure(db, reason)

    if any(finding.startswith(STRUCTURE_FINDING) for (finding,) in findings):
        return DAMAGED, ""
    return UNCHECKED, reason + "; quick_check has found no damage"


def open_virtual_tables(db):
    """The integrity check skips a virtual table whose module or tokenizer is missing."""
    try:
        for (name,) in db.execute("SELECT name FROM sqlite_master WHERE type = 'table' AND rootpage = 0"):
            db.execute("SELECT * FROM pragma_table_info(?)", (name,)).fetchall()
    except sqlite3.Error as error:
        return UNCHECKED, str(error)
    return INTACT, ""


def is_proof(db, finding):
    """Accepts only findings about the structure of the file, and about indexes that no function computes."""
    if finding.startswith(STRUCTURE_FINDING):
        return True
    match = INDEX_FINDING.fullmatch(finding)
    if not match:
        return False

    problem, index = match.groups()
    columns = db.execute(
        """SELECT list.partial OR part.cid = -2 OR field.hidden, part.coll
        FROM sqlite_master AS master
        JOIN pragma_index_list(master.tbl_name) AS list ON list.name = master.name
        JOIN pragma_index_xinfo(master.name) AS part
        LEFT JOIN pragma_table_xinfo(master.tbl_name) AS field ON field.cid = part.cid
        WHERE master.type = 'index' AND master.name = ?""",
        (index,),
    ).fetchall()
    if not columns or any(is_computed for is_computed, _ in columns):
        return False

    # An application may replace NOCASE, which changes the order of the entries but not their number.
    return problem.startswith("wrong #") or all(collation.upper() == "BINARY" for _, collation in columns)


def shorten(entries):
    if len(entries) <= MAX_ENTRIES:
        return entries
    return entries[: MAX_ENTRIES - 1] + ["and %d more" % (len(entries) - MAX_ENTRIES + 1)]


def main():
    seconds = float(sys.argv[1])
    left_out = [b"/" + os.fsencode(name) for name in sys.argv[2:] if not name.startswith("/")]
    known = {name.encode("utf-8", "surrogateescape") for name in sys.argv[2:] if name.startswith("/")}
    confine()

    found = {INTACT: [], DAMAGED: [], UNCHECKED: []}
    databases = []
    for path, verdict, reason in check_all(seconds, left_out, known, databases):
        name = decode(path[1:])
        found[verdict].append("%s: %.200s" % (name, reason) if verdict == UNCHECKED else name)

    names = [decode(path[1:]) for path in sorted(databases, key=len) if len(path) <= MAX_NAME_LENGTH]
    content = {
        "intact_databases": len(found[INTACT]),
        "damaged": shorten(found[DAMAGED]),
        "unchecked": shorten(found[UNCHECKED]),
        "databases": [name for name in names if name not in found[DAMAGED]][:MAX_DATABASES],
    }
    print(json.dumps(content))


main()

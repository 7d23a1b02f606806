"""Each argument names a function below, which writes files in a new folder of that name."""

import os
import random
import signal
import sqlite3
import struct
import subprocess
import sys

PAGE = 4096


def create(sql="", name="db", prepare=lambda db: None):
    db = sqlite3.connect(name, isolation_level=None)
    prepare(db)
    db.executescript("PRAGMA synchronous = OFF; CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT);" + sql)
    db.execute("WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 300) INSERT INTO t (v) SELECT printf('%s%020d', char(65 + i % 2 * 33), i) FROM n")
    db.close()


def run(sql):
    db = sqlite3.connect("db", isolation_level=None)
    db.executescript(sql)
    db.close()


def read(name):
    with open(name, "rb") as file:
        return file.read()


def write(name, data, offset=0):
    file = os.open(name, os.O_WRONLY | os.O_CREAT)
    os.pwrite(file, data, offset)
    os.close(file)


def intact():
    create("CREATE INDEX i ON t (v); CREATE INDEX e ON t (lower(v)); CREATE VIRTUAL TABLE f USING fts5(v); INSERT INTO f VALUES ('a b');")


def zeroed(name="db"):
    create(name=name)
    write(name, bytes(PAGE), 2 * PAGE)


def cut_short():
    create()
    os.truncate("db", 2 * PAGE)


def tear(change="UPDATE t SET v = replace(v, '1', '2') WHERE id = 1"):
    """Loses the first page that a transaction has changed in the table."""
    old = read("db")
    db = sqlite3.connect("db")
    db.execute(change)
    db.commit()
    db.close()
    new = read("db")
    page = next(at for at in range(PAGE, len(old), PAGE) if old[at] == 13 and old[at : at + PAGE] != new[at : at + PAGE])
    write("db", old[page : page + PAGE], page)


def torn():
    create("CREATE INDEX i ON t (v);")
    tear()
    assert sqlite3.connect("db").execute("PRAGMA quick_check").fetchall() == [("ok",)]


def torn_behind_other_findings():
    own_lower("CREATE INDEX i ON t (v); CREATE INDEX e ON t (lower(id));")
    tear("UPDATE t SET v = replace(v, '3', '4') WHERE id = 300")


def own_collation(name="mine"):
    create("CREATE INDEX i ON t (v COLLATE %s);" % name, prepare=lambda db: db.create_collation(name, lambda a, b: (a < b) - (a > b)))


def own_collation_zeroed():
    own_collation()
    write("db", bytes(PAGE), 3 * PAGE)


def own_nocase():
    own_collation("NOCASE")


def own_lower(sql="CREATE INDEX i ON t (lower(v));", name="lower"):
    create(sql, prepare=lambda db: db.create_function(name, 1, lambda v: "mine", deterministic=True))


def own_function():
    own_lower("CREATE INDEX i ON t (mine(v));", "mine")


def partial_index():
    own_lower("CREATE INDEX i ON t (v) WHERE lower(v) != 'mine';")


def generated_column():
    own_lower("ALTER TABLE t ADD COLUMN g AS (lower(v)); CREATE INDEX i ON t (g);")


def constraint():
    own_lower("ALTER TABLE t ADD COLUMN c CHECK (lower(v) = 'mine');")


def edit_schema(old, new):
    create("CREATE VIRTUAL TABLE f USING fts4(v, tokenize=porter);")
    run("PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = replace(sql, '%s', '%s')" % (old, new))


def own_module():
    edit_schema("fts4", "mine")


def own_tokenizer():
    edit_schema("porter", "mine")


def newer_schema():
    edit_schema("v TEXT)", "v TEXT) FROM THE FUTURE")


def encrypted():
    zeroed()
    write("db", b"\x50", 20)


def second_name():
    zeroed()
    os.link("db", "other")


def linked_wal():
    create("PRAGMA journal_mode = WAL;")
    os.symlink("/run/outside/file", "db-wal")


def fifo_journal():
    create()
    os.mkfifo("db-journal")


def links():
    zeroed("/run/outside/db")
    os.symlink("/run/outside/db", "db")
    os.symlink("/run/outside", "folder")
    os.symlink(".", "loop")
    os.mkfifo("fifo")


def super_journal():
    """Writes a hot journal without pages. After its rollback, SQLite deletes the super-journal that it names."""
    zeroed()
    magic = bytes.fromhex("d9d505f920a163d7")
    name = b"/run/outside/db-mj123456978"
    write(name, b"gone\0")
    write("db-journal", magic + struct.pack(">5I", 0, 0, os.path.getsize("db") // PAGE, 512, PAGE))
    write("db-journal", struct.pack(">I", 2**30 // PAGE + 1) + name + struct.pack(">2I", len(name), sum(name)) + magic, 512)


def odd_names():
    create(name="plain")
    os.rename("plain", "file:a?mode=ro#%41")
    zeroed()
    os.rename(b"db", b"-\xc3\xa4\n\x1b[2J\xff\xe2\x80\xae'")


def modules():
    create()
    for name in ("json.py", "sqlite3.py"):
        write(name, b"open('/run/outside/imported', 'w')")


def many():
    for n in range(25):
        zeroed("%02d" % n)


def write_forever(mode, progress):
    """The cache is small, so a transaction changes the files long before its commit."""
    db = sqlite3.connect(mode, isolation_level=None)
    db.executescript("PRAGMA journal_mode = %s; PRAGMA cache_size = 2; PRAGMA wal_autocheckpoint = 50;" % mode)
    rng = random.Random(mode)
    while True:
        db.execute("BEGIN")
        for _ in range(20):
            db.execute("REPLACE INTO t VALUES (?, ?)", (rng.randrange(1000), "%x" % rng.getrandbits(800)))
        os.write(progress, b".")
        db.execute("COMMIT")


def busy():
    """Takes twenty images of the disk as /run/image-N, each while two writers are stopped wherever they were."""
    writers = {}
    for mode in ("delete", "wal"):
        create("CREATE INDEX i ON t (v);", mode)
        reader, progress = os.pipe()
        pid = os.fork()
        if pid == 0:
            write_forever(mode, progress)
        os.close(progress)
        writers[pid] = reader

    rng = random.Random(1)
    try:
        for n in range(20):
            for pid, reader in writers.items():
                os.kill(pid, signal.SIGCONT)
                for _ in range(rng.randrange(2, 6)):
                    assert os.read(reader, PAGE)
                os.kill(pid, signal.SIGSTOP)
                os.waitpid(pid, os.WUNTRACED)

            # Without a freeze, the kernel may write during the copy. An image that equals the disk afterwards is that of one moment.
            script = 'until cp /run/live $0 && cmp -s /run/live $0; do :; done'
            if n % 2:
                script = 'fsfreeze -f "$disk"; cp /run/live $0; fsfreeze -u "$disk"'
            subprocess.run(["sh", "-ec", script, "/run/image-%d" % n], check=True)
    finally:
        for pid in writers:
            os.kill(pid, signal.SIGKILL)


for function in sys.argv[1:]:
    os.mkdir(function)
    os.chdir(function)
    globals()[function]()
    os.chdir("..")

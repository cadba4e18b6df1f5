"""Uses an embedded durable database in the current folder, with or without rocksdict. It needs only exdbsql."""

from contextlib import ExitStack
from pathlib import Path

import exdbsql
from exdbsql.engine.disk.binding import HAS_ROCKSDB

FILL = "INSERT INTO t SELECT g, repeat(md5(g::text), 100) FROM generate_series(?, ?) g"


def sqlstate(call, *arguments):
    try:
        call(*arguments)
    except exdbsql.Error as error:
        return error.sqlstate
    return None


def value(connection, query):
    return connection.execute(query).fetchone()[0]


exdbsql.init_runtime(is_disk=True)
schema = exdbsql.load_dictionary("CREATE TABLE t (id int PRIMARY KEY, body text)")
with exdbsql.open_database("d", schema, is_disk=True, db_segment_size=6 << 20, state_dir="data") as database:
    con = database.connect()
    con.autocommit = True
    assert sqlstate(exdbsql.connect, "data") == "55006"

    con.execute(FILL, (1, 1000))  # more than the budget for tables in memory
    assert sqlstate(con.execute, FILL, (1001, 3000)) == (None if HAS_ROCKSDB else "53200")
    rows = 3000 if HAS_ROCKSDB else 1000
    assert value(con, "SELECT count(*) FROM (SELECT DISTINCT body FROM t ORDER BY body) s") == rows
    assert sqlstate(con.execute, "CREATE TABLE d (n int) WITH (storage = disk)") == (None if HAS_ROCKSDB else "0A000")
    con.execute("ALTER TABLE t ALTER id TYPE numeric")

    con.execute("SET work_mem = '20MB'")
    assert value(con, "SHOW work_mem") == "20MB"
    assert value(con, "SELECT length(repeat('x', 5000000))") == 5_000_000
    assert sqlstate(con.execute, "SELECT repeat(body, 10000) FROM t WHERE id = 1") == "53200"
    con.execute("SET statement_timeout = 100")
    assert sqlstate(con.execute, "SELECT pg_sleep(60)") == "57014"
    con.execute("RESET ALL")

    assert value(con, "SELECT (timestamptz '2024-01-01 00:00Z' AT TIME ZONE 'Asia/Tokyo')::time::text") == "09:00:00"
    assert value(con, "SELECT to_tsvector('english', 'the tables')::text") == "'tabl':2"
    assert value(con, "SELECT substring('abcd' FROM 'a|ab|[a-c]+')") == "abc"
    assert value(con, "SELECT count(*) FROM pg_stat_activity WHERE pid = pg_backend_pid()") == 1
    for _ in range(2):  # The second round replaces the files.
        con.execute("COPY (SELECT count(*) FROM t) TO 'count'")
        con.backup("backup")
    assert Path("count").read_bytes() == b"%d\n" % rows

exdbsql.restore("backup", "restored")
for folder in ("data", "restored"):
    assert exdbsql.verify(folder).checked
    with exdbsql.connect(folder) as con:
        assert value(con, "SELECT count(*) FROM t WHERE body = repeat(md5(id::text), 100)") == rows

with ExitStack() as readers:  # as of a virus scanner or a backup program
    old = [*Path("data").glob("*.wal"), *Path("data").glob("*.checkpoint")]
    for path in old:
        readers.enter_context(path.open("rb"))
    for _ in range(2):
        with exdbsql.connect("data") as con:
            con.autocommit = True
            con.execute("CHECKPOINT")
with exdbsql.connect("data") as con:
    assert value(con, "SELECT count(*) FROM t") == rows
assert old and not any(path.exists() for path in old)
print(rows, "rows")

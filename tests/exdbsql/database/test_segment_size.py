"""`db_segment_size` counts the contents of large values on every write path."""

import io
import json

import pytest

import exdbsql
from exdbsql.api import open_durable, open_in_memory
from exdbsql.engine.placement.settings import StorageSettings
from logged_ddl import apply_ddl, apply_prepared, execute_ddl

LIMIT = 500_000
VALUES = {
    "jsonb": json.dumps({"a": [{"b": "x" * 20_000}]}),
    "json": json.dumps(["x" * 20_000]),
    "text[]": "{{" + "x" * 20_000 + "}}",
    "integer[]": "{" + "1000," * 500 + "1}",
    "numeric": "7" * 50_000,
    "text": "\N{GRINNING FACE}" * 5_000,
}
WRITES = {
    "insert": "INSERT INTO t SELECT id + 100, {value} FROM t",
    "update": "UPDATE t SET v = {value}",
    "upsert": "INSERT INTO t SELECT id FROM t ON CONFLICT (id) DO UPDATE SET v = {value}",
    "create": "CREATE TABLE u AS SELECT {value} AS v FROM t",
    "add column": "ALTER TABLE t ADD w {type} DEFAULT {value}",
    "change type": "ALTER TABLE t ALTER v TYPE {type} USING {value}",
}


def connected(db):
    con = db.connect()
    con.autocommit = True
    con.execute("SET work_mem = '1GB'")
    return con


@pytest.fixture
def db():
    with open_in_memory("small", exdbsql.load_dictionary(""), None, None, LIMIT, True) as database:
        yield database


def write(con, way, type_name):
    value, ids = VALUES[type_name], range(100, 150)
    if way == "many":
        con.cursor().executemany("INSERT INTO t VALUES (?, ?)", [(n, value) for n in ids])
    elif way == "copy":
        con.cursor().copy_expert("COPY t FROM STDIN", io.StringIO("".join(f"{n}\t{value}\n" for n in ids)))
    else:
        con.execute(WRITES[way].format(value=f"'{value}'::{type_name}", type=type_name))


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("kind", "way", "type_name"),
    [
        *((kind, way, "integer[]") for kind in ("", "TEMPORARY") for way in (*WRITES, "many", "copy")),
        *(("", "insert", name) for name in VALUES),
    ],
)
def test_a_write_past_the_limit_is_refused(db, kind, way, type_name):
    con = connected(db)
    con.execute(f"CREATE {kind} TABLE t (id integer PRIMARY KEY, v {type_name})")
    con.execute("INSERT INTO t SELECT generate_series(1, 50)")
    with pytest.raises(exdbsql.OperationalError, match="exceeds the limit"):
        write(con, way, type_name)
    assert con.execute("SELECT * FROM t ORDER BY id").fetchall() == [(n, None) for n in range(1, 51)]
    con.execute("UPDATE t SET v = ? WHERE id = 1", (VALUES[type_name],))
    con.execute("DELETE FROM t")
    assert db.engine.memory.used == 0


def test_a_stored_database_over_its_limit_opens_and_shrinks(tmp_path):
    schema = exdbsql.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY, v jsonb)")
    with open_durable("stored", schema, None, tmp_path, None, True) as db:
        write(connected(db), "many", "jsonb")
    with open_durable("stored", schema, None, tmp_path, LIMIT, True, StorageSettings("memory")) as db:
        con = connected(db)
        assert con.execute("SELECT count(v) FROM t").fetchall() == [(50,)]
        with pytest.raises(exdbsql.OperationalError, match="exceeds the limit"):
            con.execute("INSERT INTO t VALUES (1, '1')")
        con.execute("DELETE FROM t WHERE id = 100")
        con.execute("ALTER TABLE t DROP v")
        con.execute("INSERT INTO t VALUES (1)")


@pytest.mark.rocksdb
def test_a_stored_database_over_its_limit_grows_on_disk(tmp_path):
    schema = exdbsql.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY, v jsonb)")
    with open_durable("stored", schema, None, tmp_path, None, True) as db:
        write(connected(db), "many", "jsonb")
    with open_durable("stored", schema, None, tmp_path, LIMIT, True) as db:
        con = connected(db)
        con.execute("INSERT INTO t VALUES (1, '1')")
        assert con.execute("SELECT count(v) FROM t").fetchall() == [(51,)]
        assert db.engine.table("t").is_on_disk


def test_ddl_is_checked_before_the_cluster_log_and_never_when_applied(db):
    connected(db).execute("CREATE TABLE t AS SELECT generate_series(1, 50) AS id")
    text = f"ALTER TABLE t ADD v jsonb DEFAULT '{VALUES['jsonb']}'"
    assert "exceeds the limit" in str(apply_ddl(db.engine, 1, text))
    db.engine.memory.limit = None  # as on an origin without a limit
    transaction = db.engine.begin()
    execute_ddl(transaction, text)
    prepared = db.engine.prepare_commit(transaction)
    db.engine.memory.limit = LIMIT
    assert apply_prepared(db.engine, 1, prepared) is None
    assert db.engine.memory.used > LIMIT

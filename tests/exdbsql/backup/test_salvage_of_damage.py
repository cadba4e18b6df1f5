"""Salvage reads around damaged table files, checkpoints and logs."""

from contextlib import closing, contextmanager

import pytest

import exdbsql
from exdbsql.backup.salvage import salvage
from exdbsql.engine.log.damaged_records import stretches
from exdbsql.engine.log.records import framed
from exdbsql.engine.placement import settings


def run(folder, *statements):
    with closing(exdbsql.connect(folder)) as con:
        con.autocommit = True
        for statement in statements:
            con.session._database.storage.write_checkpoint() if statement == "CHECKPOINT" else con.execute(statement)


def spoil(path, text=None):
    data = bytearray(path.read_bytes())
    at = data.index(text) if text else len(data) // 2
    data[at : at + 6] = b"damage"
    path.write_bytes(data)


@contextmanager
def salvaged(folder):
    def files():
        return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}

    before = files()
    losses = salvage(folder, folder.with_name("saved")).losses
    assert files() == before
    exdbsql.restore(folder.with_name("saved"), folder.with_name("copy"))
    with closing(exdbsql.connect(folder.with_name("copy"))) as con:
        con.autocommit = True
        yield (lambda text: con.execute(text).fetchall()), "\n".join(losses)


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "db"


@pytest.mark.sampled
@pytest.mark.parametrize(("storage", "pattern"), [("disk", "*.sst"), ("memory", "*.checkpoint")])
def test_lost_parents(folder, storage, pattern):
    run(
        folder,
        f"CREATE TABLE p (id int PRIMARY KEY, v text) WITH (storage = {storage})",
        "INSERT INTO p SELECT g, md5(g::text) FROM generate_series(1, 2500) g",
        "CHECKPOINT",
        "CREATE TABLE c WITH (storage = memory) AS SELECT id FROM p",
        "ALTER TABLE c ADD CONSTRAINT to_p FOREIGN KEY (id) REFERENCES p",
        "ALTER TABLE p ADD w int DEFAULT 3",
    )
    spoil(*folder.rglob(pattern))
    with salvaged(folder) as (query, losses):
        ((kept,),) = query("SELECT count(*) FROM p WHERE v = md5(id::text) AND w = 3")
        ((low, high),) = query("SELECT min(id) - 1, max(id) + 1 FROM c WHERE id NOT IN (SELECT id FROM p)")
        assert 1600 < kept < 2500
        assert f": {2500 - kept} rows are lost" in losses
        assert (f"between (id)=({low}) and (id)=({high})" if storage == "disk" else 'table "p" may') in losses
        assert '"to_p" is now NOT VALID' in losses
        with pytest.raises(exdbsql.IntegrityError):
            query("ALTER TABLE c VALIDATE CONSTRAINT to_p")


@pytest.mark.sampled
@pytest.mark.parametrize(("pattern", "text"), [("MANIFEST*", None), ("CURRENT", None), ("*.checkpoint", b"CURRENT")])
def test_table_files_without_their_list(folder, pattern, text):
    table = "CREATE TABLE t WITH (storage = disk) AS SELECT generate_series(1, 3) n"
    run(folder, table, "CHECKPOINT", "DELETE FROM t WHERE n = 2", "UPDATE t SET n = 9 WHERE n = 3", "CHECKPOINT")
    spoil(path := next(folder.rglob(pattern)), text)
    with salvaged(folder) as (query, losses):
        assert query("SELECT n FROM t ORDER BY n") == [(1,), (9,)]
        assert str(path) in losses


@pytest.mark.sampled
@pytest.mark.parametrize("patterns", [["MANIFEST*"], ["MANIFEST*", "SEQUENCES"]])
def test_an_ingested_file_keeps_its_age_without_the_manifest(folder, monkeypatch, patterns):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=10_000))
    run(folder, "CREATE TABLE t AS SELECT generate_series(1, 900) n", "UPDATE t SET n = 1", "CHECKPOINT")
    for pattern in patterns:
        spoil(next(folder.rglob(pattern)))
    with salvaged(folder) as (query, losses):
        assert ("rows may be outdated" in losses) == ("SEQUENCES" in patterns)
        assert "SEQUENCES" in patterns or query("SELECT sum(n) FROM t") == [(900,)]


def test_commits_behind_lost_ones(folder):
    run(
        folder,
        "CREATE TABLE t (id serial PRIMARY KEY, v text UNIQUE)",
        "CREATE TABLE u (n int)",
        "INSERT INTO t (v) VALUES ('a'), ('b')",
        "UPDATE t SET v = 'lost value' WHERE v = 'a'",
        "INSERT INTO t (v) VALUES ('a')",
        "ALTER TABLE u ADD lost_column int",
        "INSERT INTO u VALUES (1, 2)",
        "INSERT INTO t VALUES (90, 'c')",
    )
    for text in b"lost value", b"lost_column":
        spoil(*folder.glob("*.wal"), text)
    with salvaged(folder) as (query, losses):
        assert query("SELECT * FROM t ORDER BY id") == [(2, "b"), (3, "a"), (90, "c")]
        assert query("INSERT INTO t DEFAULT VALUES RETURNING id") == [(91,)]
        assert query("TABLE u") == []
        assert "the outdated (id)=(1)" in losses
        assert 'do not fit the columns of table "u"' in losses


@pytest.mark.parametrize("is_partitioned", [False, True])
def test_constraints_that_a_lost_commit_made_possible(folder, is_partitioned):
    run(
        folder,
        "CREATE TABLE t (id int CHECK (id > 0), v text, n int)" + " PARTITION BY LIST (id)" * is_partitioned,
        *["CREATE TABLE part PARTITION OF t DEFAULT"] * is_partitioned,
        "INSERT INTO t VALUES (1, NULL, 0), (2, '', 1)",
        "UPDATE t SET v = 'lost value', n = 1",
        "ALTER TABLE t ALTER v SET NOT NULL, ADD CHECK (v <> ''), ADD CHECK (1 / n = 1)",
    )
    spoil(*folder.glob("*.wal"), b"lost value")
    with salvaged(folder) as (query, losses):
        assert query("SELECT count(*), count(v) FROM t") == [(2, 1)]
        assert query("SELECT DISTINCT attnotnull FROM pg_attribute WHERE attname = 'v'") == [(False,)]
        assert query("SELECT DISTINCT conname FROM pg_constraint WHERE convalidated") == [("t_id_check",)]
        assert 'column "v" now allows NULL' in losses and '"t_v_check" is now NOT VALID' in losses


@pytest.mark.sampled
@pytest.mark.parametrize("storage", ["memory", "disk"])
@pytest.mark.parametrize("key", ["a", "b, a"])
def test_a_primary_key_that_a_lost_commit_made_possible(folder, key, storage):
    run(
        folder,
        f"CREATE TABLE t (a int, b int, v text) WITH (storage = {storage})",
        "INSERT INTO t VALUES (NULL, 0), (2, 0)",
        "UPDATE t SET a = 1, v = 'lost value' WHERE a IS NULL",
        f"ALTER TABLE t ADD PRIMARY KEY ({key})",
        "UPDATE t SET v = 'later'",
        *("BEGIN", "CREATE TABLE half ()", "UPDATE t SET v = 'with DDL'", "COMMIT"),
    )
    spoil(*folder.glob("*.wal"), b"lost value")
    with salvaged(folder) as (query, losses):
        assert query("SELECT a FROM t ORDER BY a") == [(2,), (None,)]
        assert 'the primary key of table "t" would be NULL' in losses
        assert query("SELECT to_regclass('half')") == [(None,)]


def test_an_identity_that_a_lost_commit_made_possible(folder):
    run(
        folder,
        "CREATE TABLE t AS SELECT NULL::int AS n, '' AS v",
        "UPDATE t SET n = 1, v = 'lost value'",
        "ALTER TABLE t ALTER n SET NOT NULL",
        "ALTER TABLE t ALTER n ADD GENERATED ALWAYS AS IDENTITY",
    )
    spoil(*folder.glob("*.wal"), b"lost value")
    with salvaged(folder) as (query, losses):
        assert query("SELECT attnotnull FROM pg_attribute WHERE attname = 'n'") == [(False,)]
        assert "commits after a lost one are included" in losses
        assert "is no longer an identity column" in losses


@pytest.mark.parametrize("removal", ["TRUNCATE t", "DELETE FROM t"])
def test_a_commit_is_left_out_as_a_whole(folder, removal):
    run(
        folder,
        *("CREATE TABLE t AS SELECT 1 AS n", "CREATE TABLE u (a int)", "ALTER TABLE u ADD lost_column int"),
        *("BEGIN", "INSERT INTO u VALUES (1, 2)", removal, "INSERT INTO t VALUES (2)", "COMMIT"),
    )
    spoil(*folder.glob("*.wal"), b"lost_column")
    with salvaged(folder) as (query, losses):
        assert (query("TABLE t"), query("TABLE u")) == ([(1,)], [])
        assert "1 later commits are left out" in losses


def test_lost_definitions(folder):
    run(folder, "CREATE TABLE the_table ()", "CHECKPOINT")
    spoil(*folder.glob("*.checkpoint"), b"the_table")
    with pytest.raises(exdbsql.OperationalError, match="the definitions of the tables are unreadable"):
        salvage(folder, folder.with_name("saved"))


@pytest.mark.parametrize("change", [1, 128, 255])
def test_any_single_byte_is_corrected(tmp_path, change):
    records = [b"first", b"second one", b"third"]
    data, path = bytes(12) + b"".join(map(framed, records)), tmp_path / "file"
    for at in range(len(data)):
        path.write_bytes(data[:at] + bytes([data[at] ^ change]) + data[at + 1 :])
        assert [one.record for one in stretches(path)] == records

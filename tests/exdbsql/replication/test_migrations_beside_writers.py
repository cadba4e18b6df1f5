"""A migration on an optimistic connection does not lose the acknowledged write of another connection."""

import pytest

import exdbsql
from exdbsql import ConflictError
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine

from .. import durable, real_nodes

CREATE = "CREATE TABLE m (id integer PRIMARY KEY, v integer)"
RENAME = "ALTER TABLE m RENAME TO old"
COPY = "INSERT INTO m SELECT * FROM old"
SAVE = "INSERT INTO spare SELECT * FROM m"
SETUP = (
    "DROP TABLE IF EXISTS m, old, spare",
    CREATE,
    "CREATE TABLE spare (id integer PRIMARY KEY, v integer)",
    "INSERT INTO m VALUES (1, 10), (2, 20)",
)
ROWS = [(1, 10), (2, 20)]

MIGRATIONS = {
    "rebuild": (RENAME, CREATE, COPY, "DROP TABLE old"),
    "rebuild and keep": (RENAME, CREATE, COPY),
    "copy and swap": (SAVE, RENAME, "ALTER TABLE spare RENAME TO m"),
    "copy and drop": (SAVE, "DROP TABLE m", "ALTER TABLE spare RENAME TO m"),
    "replace column": ("ALTER TABLE m ADD w integer", "UPDATE m SET w = v", "ALTER TABLE m DROP v"),
    "reload": (SAVE, "TRUNCATE m", "INSERT INTO m SELECT * FROM spare"),
}
WRITES = {
    "insert": ("INSERT INTO m (id, v) VALUES (3, 30)", [*ROWS, (3, 30)]),
    "update": ("UPDATE m SET v = 11 WHERE id = 1", [(1, 11), (2, 20)]),
}

each_level = pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
each_migration = pytest.mark.parametrize("migration", MIGRATIONS)
each_write = pytest.mark.parametrize("write", WRITES)


@pytest.fixture(scope="module", params=["embedded", "durable", "three nodes"])
def databases(request, tmp_path_factory):
    """The databases of the migration, the writer and a reader."""
    folder, schema = tmp_path_factory.mktemp("migrations"), f"{CREATE};"
    if request.param == "three nodes":
        with real_nodes.nodes(folder, (1, 1, 1), schema) as cluster:
            yield list(cluster.databases.values())
    elif request.param == "durable":
        with durable.opened(folder / "data") as database:
            yield [database] * 3
    else:
        with Database("test", Engine(exdbsql.load_dictionary(schema), debug=True)) as database:
            yield [database] * 3


def connect(database):
    con = database.connect()
    con.autocommit = True
    return con


def run(con, *statements):
    for sql in statements:
        con.execute(sql)


def rows(con):
    return con.execute("SELECT * FROM m ORDER BY id").fetchall()


@pytest.fixture
def connections(databases):
    with connect(databases[0]) as migrator, connect(databases[1]) as writer, connect(databases[2]) as reader:
        for con in (migrator, writer, reader):
            con.execute("SET synchronous_commit = 'all'")
        run(migrator, *SETUP)
        yield migrator, writer, reader


@each_level
@each_migration
@each_write
def test_a_write_that_commits_first_aborts_the_migration(connections, level, migration, write):
    (migrator, writer, reader), (sql, expected) = connections, WRITES[write]
    run(migrator, f"BEGIN ISOLATION LEVEL {level}", *MIGRATIONS[migration])
    run(writer, f"BEGIN ISOLATION LEVEL {level}", sql, "COMMIT")
    with pytest.raises(ConflictError):
        migrator.commit()
    assert rows(reader) == expected
    run(migrator, f"BEGIN ISOLATION LEVEL {level}", *MIGRATIONS[migration], "COMMIT")
    assert rows(reader) == expected


@each_level
@pytest.mark.parametrize("migration", ["copy and swap", "copy and drop", "reload"])
@each_write
def test_a_write_between_the_copy_and_the_ddl_aborts_the_migration(connections, level, migration, write):
    (migrator, writer, reader), (sql, expected) = connections, WRITES[write]
    copy, *rest = MIGRATIONS[migration]
    run(migrator, f"BEGIN ISOLATION LEVEL {level}", copy)
    writer.execute(sql)
    with pytest.raises(ConflictError):
        run(migrator, *rest, "COMMIT")
    migrator.rollback()
    assert rows(reader) == expected


@each_level
@each_migration
@each_write
def test_a_migration_that_commits_first_aborts_or_keeps_the_write(connections, level, migration, write):
    """A reload keeps the table, so a new row still fits."""
    (migrator, writer, reader), (sql, expected) = connections, WRITES[write]
    run(writer, f"BEGIN ISOLATION LEVEL {level}", sql)
    run(migrator, f"BEGIN ISOLATION LEVEL {level}", *MIGRATIONS[migration], "COMMIT")
    if migration == "reload" and write == "insert":
        writer.commit()
        assert rows(reader) == expected
    else:
        with pytest.raises(ConflictError):
            writer.commit()
        assert rows(reader) == ROWS


@each_level
@each_write
@pytest.mark.parametrize(
    ("ddl", "added"), [("ALTER TABLE m ADD w integer DEFAULT 7", (7,)), ("CREATE INDEX ON m (v)", ())]
)
def test_ddl_that_copies_no_rows_commits_after_a_write(connections, level, write, ddl, added):
    (migrator, writer, reader), (sql, expected) = connections, WRITES[write]
    run(migrator, f"BEGIN ISOLATION LEVEL {level}", ddl)
    writer.execute(sql)
    migrator.commit()
    assert rows(reader) == [row + added for row in expected]
    assert reader.execute("SELECT id FROM m WHERE v IN (11, 30)").fetchall() == [(3 if write == "insert" else 1,)]


@pytest.mark.parametrize("begin", [(), ("BEGIN",)], ids=["autocommit", "block"])
def test_optimistic_ddl_yields_to_a_transaction_with_waiting_locks(connections, begin):
    (migrator, writer, reader), (sql, expected) = connections, WRITES["update"]
    run(writer, "SET row_locks = wait", "BEGIN", sql)
    with pytest.raises(ConflictError, match="table m"):
        run(migrator, *begin, "ALTER TABLE m DROP v", "COMMIT")
    writer.commit()
    assert rows(reader) == expected
    migrator.execute("ALTER TABLE m DROP v")
    assert rows(reader) == [(1,), (2,)]


@each_level
@each_migration
@each_write
def test_certification_aborts_a_migration_that_was_prepared_before_the_write(nodes, log, level, migration, write):
    """The migration has passed the checks of its own node when the write takes the next log position."""
    (migrator, writer, _), (sql, expected) = map(connect, nodes), WRITES[write]
    run(migrator, *SETUP)
    run(migrator, f"BEGIN ISOLATION LEVEL {level}", *MIGRATIONS[migration])
    run(writer, f"BEGIN ISOLATION LEVEL {level}", sql)
    append, position = log.append, len(log.entries)

    def append_after_the_write(origin, command):
        log.append = append
        writer.commit()
        return append(origin, command)

    log.append = append_after_the_write
    with pytest.raises(ConflictError):
        migrator.commit()
    assert [origin.node_id for origin, _ in log.entries[position:]] == [1, 0]
    assert [rows(connect(database)) for database in nodes] == [expected] * 3

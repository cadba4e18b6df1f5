"""A transaction whose writes spill has the results of one whose writes stay in memory."""

import random
from contextlib import closing

import pytest
import tiny_batches

import exdbsql
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.large import spilling

SCHEMA = [
    "CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE, a int, n numeric, s text DEFAULT 'x', tags int[])",
    "CREATE INDEX ON p (a)",
    "CREATE INDEX ON p (a DESC, n)",
    "CREATE INDEX ON p USING gin (tags)",
    "CREATE UNIQUE INDEX ON p ((u + 1)) WHERE a > 2",
    """CREATE TABLE c (p int REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE, k int,
    u int REFERENCES p (u) DEFERRABLE INITIALLY DEFERRED, PRIMARY KEY (p, k))""",
    "CREATE TABLE tree (id int PRIMARY KEY, up int REFERENCES tree, d int UNIQUE DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE booked (during int4range, EXCLUDE USING gist (during WITH &&))",
    "CREATE TABLE audit (k int, f float8)",
    """CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN INSERT INTO audit VALUES (NEW.k, ''NaN''); RETURN NEW; END'""",
    "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
    "CREATE TRIGGER keep BEFORE UPDATE OF n ON p FOR EACH ROW EXECUTE FUNCTION keep()",
    "CREATE TRIGGER note AFTER INSERT ON c FOR EACH ROW WHEN (NEW.p % 2 = 0) EXECUTE FUNCTION note()",
]
SERIES = "FROM generate_series({k}, {k} + {n}) g"
STATEMENTS = [
    *[f"INSERT INTO p SELECT g, nullif(g + {{a}}, {{k}}), nullif(g % 7, 0), g % 5 * .5, 's', ARRAY[g % 9] {SERIES}"]
    * 3,
    "INSERT INTO p (id, u) SELECT id + 400, u + 400 FROM p WHERE id BETWEEN {k} AND {k} + 90",
    f"INSERT INTO p (id, a) SELECT g, 1 {SERIES} ON CONFLICT (id) DO UPDATE SET a = p.a + 1",
    "INSERT INTO c SELECT id, {k}, CASE WHEN {a} = 1 THEN u END FROM p WHERE id > {k}",
    "INSERT INTO c VALUES ({k}, 0, {j})",
    f"INSERT INTO tree SELECT g, least(g + 20, {{k}} + {{n}} + {{a}} / 6), g + {{j}} {SERIES}",
    f"INSERT INTO booked SELECT int4range(g, g + 1) {SERIES}",
    "COPY p (id, a) FROM STDIN",
    "COPY c (p, k) FROM STDIN",
    "COPY tree (id, up) FROM STDIN",
    "UPDATE p SET a = a + 1, n = 'NaN' WHERE a = {a}",
    "UPDATE p SET u = {j} WHERE id = {k}",
    "UPDATE p SET id = -id WHERE id BETWEEN {k} AND {k} + 9",
    "UPDATE audit SET k = k + 1 WHERE k < {k}",
    "DELETE FROM p WHERE id BETWEEN {k} AND {k} + {n}",
    "WITH gone AS (DELETE FROM c WHERE p < {k} RETURNING k) INSERT INTO audit SELECT k FROM gone",
    "SET CONSTRAINTS ALL IMMEDIATE",
    "SAVEPOINT early",
    "ROLLBACK TO early",
    "SELECT * FROM p WHERE id = {k} OR u = {j} ORDER BY id",
    "SELECT id FROM p WHERE a = {a} ORDER BY id",
    "SELECT id FROM p WHERE a IS NULL ORDER BY id",
    "SELECT id FROM p WHERE tags @> ARRAY[{a}] ORDER BY id",
    "SELECT id FROM p WHERE id < {k} ORDER BY id DESC LIMIT {n}",
    "SELECT a, n FROM p WHERE a <= {a} ORDER BY a DESC, n LIMIT {n}",
    "SELECT n FROM p WHERE a = {a} ORDER BY n DESC LIMIT 3",
    "SELECT id FROM p WHERE id > {k} ORDER BY id LIMIT {n} FOR UPDATE",
    "SELECT count(*), min(u), max(a) FROM p",
    "SELECT c.* FROM c JOIN p ON id = p WHERE p BETWEEN {k} AND {k} + 50 ORDER BY 1, 2",
]
DDL = [
    "TRUNCATE c, audit",
    "CREATE INDEX ON c (k)",
    "ALTER TABLE p ADD COLUMN extra{a} int DEFAULT {k}",
    "ALTER TABLE audit ALTER k TYPE bigint",
    "CREATE TABLE copy{a} AS SELECT * FROM p",
]


def outcome(connection, sql, data=""):
    try:
        cursor = connection.cursor()
        if sql.startswith("COPY"):
            with cursor.copy(sql) as copy:
                for start in range(0, len(data), 50):
                    copy.write(data[start : start + 50])
        else:
            cursor.execute(sql)
        return repr(cursor.fetchall()) if cursor.description else cursor.rowcount
    except exdbsql.Error as error:
        assert error.sqlstate[:2] in ("23", "40", "42", "55"), error
        return (error.sqlstate[:2],)  # The order of the rows decides which violation is found first.


def contents(connection):
    names = connection.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'").fetchall()
    return {name: sorted(map(repr, connection.execute(f"SELECT * FROM {name}").fetchall())) for (name,) in names}


def history(folder, seed):
    chance, results = random.Random(seed), []
    with closing(exdbsql.connect(folder)) as connection:
        connection.autocommit = True
        for sql in [*SCHEMA, f"SET row_locks = {chance.choice(['wait', 'optimistic'])}"]:
            connection.execute(sql)
        for _ in range(5):
            connection.execute(f"BEGIN ISOLATION LEVEL {chance.choice(['READ COMMITTED', 'SERIALIZABLE'])}")
            connection.execute("SAVEPOINT early")
            for _ in range(25):
                k, j, n, a = map(chance.randrange, (400, 400, 60, 7))
                sql = chance.choice(DDL if chance.random() < 0.03 else STATEMENTS).format(k=k, j=j, n=n, a=a)
                connection.execute("SAVEPOINT last")
                result = outcome(connection, sql, "".join(f"{k + at}\t{k + n - 1}\n" for at in range(n)))
                results.append((sql, result))
                if isinstance(result, tuple):
                    connection.execute("ROLLBACK TO last")
            results += [contents(connection), outcome(connection, "COMMIT"), contents(connection)]
    with closing(exdbsql.connect(folder)) as connection:
        connection.autocommit = True
        return [*results, contents(connection)]


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.parametrize(
    "seed",
    [
        *range(2),
        *(pytest.param(seed, marks=pytest.mark.slow if seed < 4 else pytest.mark.soak) for seed in range(2, 60)),
    ],
)
def test_spilled_and_unspilled_transactions_agree(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("memory"))
    expected = history(tmp_path / "memory", seed)
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(("disk", "auto")[seed % 2], spill=1000))
    monkeypatch.setattr(spilling, "UNMEASURED_ROWS", 0)
    monkeypatch.setattr(spilling, "BULK_BYTES", 10_000)
    monkeypatch.setattr(spilling, "MOST_KEYS", 50)
    tiny_batches.use(monkeypatch.setattr)
    for found, wanted in zip(history(tmp_path / "spilled", seed), expected, strict=True):
        assert found == wanted

"""Expressions over columns that change their type answer as in SQLite, or are listed."""

import sqlite3

import pytest

import exdbsql

DATA = """
CREATE TABLE t (id INT, at DATETIME, z TIMESTAMPTZ, iso DATETIME, mixed DATETIME, d DATE, clock TIME, p DECIMAL(5,2),
    r REAL, flag BOOL, u UUID, anything, nocase TEXT COLLATE NOCASE, s TEXT);
INSERT INTO t VALUES
    (1, '2024-01-02 00:00:00', '2024-01-02 00:00:00', '2024-01-02T00:00:00.000Z', '2024-01-02T01:00', '2024-01-02',
        '09:00', 0.1, NULL, 't', '0a1b2c3d00004000800000000000000f', 10, 'a', 'A'),
    (2, '2024-01-02 03:04:05.500000', '2024-01-01 20:00:00', '2024-01-01T20:00:00.000Z', '2024-01-02 02:00+05:00',
        '2024-01-01', '10:30', 0.2, 1, 'f', NULL, '9', 'B', '1');
CREATE VIEW whole AS SELECT *, strftime('%Y', at) AS year FROM t;
"""
SAME = [
    "SELECT at <= '2024-01-02', '2024-01-02' >= at, at = '2024-01-02 00:00', at > '2024-01-02T00:00:00' FROM t",
    "SELECT at = d, at = z, at || '', at < datetime('now'), at > date(at), coalesce(at, 'never') FROM t",
    "SELECT CASE at WHEN '2024-01-02' THEN 1 END, at IN (SELECT d FROM t), (id, at) = (1, d) FROM t",
    "SELECT z >= '2024-01-02', z = '2024-01-02 00:00:00', iso = '2024-01-02T00:00:00.000Z' FROM t ORDER BY iso",
    "SELECT datetime(mixed), mixed IS NULL, flag = 't', clock > '09:00', strftime('%s', at) FROM t",
    "SELECT count(mixed), count(DISTINCT u), max(iso) > min(iso) FROM (SELECT * FROM t)",
    "SELECT p * 3 = 0.3, p + 0.1, id * 0.1 * 3, p = '0.1', s = 1, 0xffffffffffffffff FROM t",
    "SELECT sum(p), sum(p) > 0.3, avg(p), sum(DISTINCT p) FROM t",
    "SELECT nocase = s, s = nocase, coalesce(nocase, '') = 'A', nocase IN ('A') FROM t",
    "WITH c (day) AS (SELECT date(at) FROM t) SELECT day || '', day > '2024' FROM c",
    "SELECT at FROM t UNION SELECT d FROM t ORDER BY 1",
    "SELECT 1 UNION SELECT 2 INTERSECT SELECT 2",
    "SELECT * FROM (SELECT id FROM t) a, (SELECT id FROM t) b ORDER BY 2, 1 DESC",
    "SELECT a.id, b.id FROM t a, t b GROUP BY 1, 2 ORDER BY b.id, a.id",
]
LISTED = [
    "SELECT iso > '2024-01-02 12:00:00' FROM t",
    "SELECT y = 2024 FROM (SELECT strftime('%Y', at) AS y FROM t)",
    "SELECT year = 2024 FROM whole",
    "SELECT iso = at FROM t",
    "SELECT d > strftime('%Y', 'now') FROM t",
    "SELECT clock = '09:00:00' FROM t",
    "SELECT strftime('%s', at) < 2000000000 FROM t",
    "SELECT max(x) FROM (SELECT mixed AS x FROM t)",
    "SELECT mixed FROM t ORDER BY 1",
    "SELECT mixed AS x FROM t ORDER BY x",
    "SELECT DISTINCT mixed FROM t",
    "SELECT mixed FROM t UNION SELECT mixed FROM t",
    "SELECT count(*) FROM whole GROUP BY mixed",
    "SELECT id FROM t WHERE flag",
    "SELECT flag = 1 FROM t",
    "SELECT u = '0a1b2c3d-0000-4000-8000-00000000000f' FROM t",
    "SELECT anything = '10' FROM t",
    "SELECT coalesce(r, 1) / 2 FROM t",
    "SELECT x / 2 FROM (SELECT id AS x FROM t UNION ALL SELECT r FROM t)",
    "SELECT s || id / 2 FROM t",
    "SELECT s || id + 1 FROM t",
    "SELECT upper(CAST((s) AS STRING)) FROM t",
    "SELECT s FROM t ORDER BY 1 COLLATE NOCASE",
]


def listed_views(migration, queries):
    views = "".join(f"CREATE VIEW v{number} AS {query};" for number, query in enumerate(queries))
    omissions = migration.file(DATA + views)
    assert 'view "whole"' not in omissions
    return {query: reason for number, query in enumerate(queries) if (reason := omissions.get(f'view "v{number}"'))}


def test_views_answer_as_in_sqlite_in_any_time_zone(migration):
    assert listed_views(migration, SAME) == {}
    migration.run("SET TimeZone = 'Asia/Tokyo'")
    for number, query in enumerate(SAME):
        assert migration.rows(f"TABLE v{number}") == migration.source.execute(query).fetchall(), query


def test_views_that_could_answer_differently_are_listed(migration):
    assert list(listed_views(migration, LISTED)) == LISTED


def test_an_untyped_column_does_not_convert_a_constant(migration):
    omissions = migration.file("""
        CREATE TABLE t (n CHECK (n <> '1'), s);
        INSERT INTO t VALUES (1, '1');
        CREATE VIEW same AS SELECT n FROM t WHERE n = 1 AND s = '1';
        CREATE VIEW as_text AS SELECT n FROM t WHERE N = '1';
        CREATE VIEW as_number AS SELECT n FROM t WHERE t.s IN (1, 2)""")
    assert list(omissions) == ["check (n <> '1') of table \"t\"", 'view "as_text"', 'view "as_number"']
    assert migration.rows("TABLE same") == [(1,)]


def test_checks_indexes_and_generated_columns_keep_their_meaning(migration):
    assert not migration.file("""
        CREATE TABLE t (at DATETIME CHECK (at <= '2024-12-31'), d DATE, p DECIMAL(5,2), triple DECIMAL AS (p * 3));
        CREATE UNIQUE INDEX recent ON t (p) WHERE d > '2024-01-01';
        INSERT INTO t VALUES (NULL, '2024-01-01', 0.1), (NULL, '2024-01-02', 0.1)""")
    assert migration.rows("SELECT DISTINCT triple::text FROM t") == [(str(0.1 * 3),)]
    for values in ("'2024-12-31 00:00:00', NULL, NULL", "NULL, '2024-01-03', 0.1"):
        with pytest.raises(sqlite3.IntegrityError):
            migration.source.execute(f"INSERT INTO t VALUES ({values})")
        with pytest.raises(exdbsql.IntegrityError):
            migration.run(f"INSERT INTO t VALUES ({values})")


def test_checks_indexes_and_defaults_that_would_differ_are_listed(migration):
    omissions = migration.file("""
        CREATE TABLE t (a DATETIME CHECK (a > '2024-01-02 12:00:00'), b DATETIME DEFAULT 'now', n INT DEFAULT 1.5);
        CREATE UNIQUE INDEX late ON t (n) WHERE b > '2024-01-02 12:00:00';
        INSERT INTO t VALUES ('2024-05-06T07:08', '2024-05-06T07:08', 1)""")
    assert [subject.split()[0] for subject in omissions] == ["default", "default", "check", "index"]

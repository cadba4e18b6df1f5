"""Imported tables accept and refuse the same changes as in SQLite, and views give the same answers."""

import sqlite3
from decimal import Decimal

import pytest

import exdbsql

SCHEMA = """
CREATE TABLE [Owner] (Id INTEGER PRIMARY KEY AUTOINCREMENT, -- it's (a comment,
    mail TEXT COLLATE NOCASE UNIQUE, active BOOL NOT NULL DEFAULT 1 CHECK (active IN (0, 1)),
    role DEFAULT guest CHECK (role <> "root"), data BLOB DEFAULT x'00ff', n INT DEFAULT -1, twice INT AS (n * 2));
CREATE TABLE pet (owner REFERENCES owner ON DELETE CASCADE, name TEXT, age INT DEFAULT '3',
    CONSTRAINT pet_key PRIMARY KEY (name, owner), CONSTRAINT young CHECK (age < 30)) WITHOUT ROWID;
CREATE TABLE visit (id INTEGER PRIMARY KEY, name TEXT, owner INT, vet INT REFERENCES owner (ID) NOT DEFERRABLE,
    CONSTRAINT of_pet FOREIGN KEY (name, owner) REFERENCES pet DEFERRABLE INITIALLY DEFERRED) STRICT;
CREATE UNIQUE INDEX one_role ON owner (role COLLATE NOCASE DESC) WHERE NOT active;
CREATE UNIQUE INDEX initial ON pet (substr(name, 1, 1) DESC, age);
INSERT INTO owner (id, mail) VALUES (1, 'Ann'), (7, 'gone');
DELETE FROM owner WHERE id = 7;
INSERT INTO pet VALUES (1, 'Rex', 2);
PRAGMA foreign_keys = ON;
"""
ACCEPTED = [
    "INSERT INTO owner (mail, active) VALUES ('bob', false)",
    "BEGIN; INSERT INTO visit (name, owner) VALUES ('Tom', 8); INSERT INTO pet (name, owner) VALUES ('Tom', 8); COMMIT",
    "DELETE FROM owner WHERE mail = 'ANN'",
]
REFUSED = [
    "INSERT INTO owner (mail) VALUES ('BOB')",
    "INSERT INTO owner (role) VALUES ('root')",
    "INSERT INTO owner (role, active) VALUES ('GUEST', false)",
    "INSERT INTO pet VALUES (8, 'Tim', 3)",
    "INSERT INTO pet VALUES (8, 'Tom', 4)",
    "INSERT INTO pet VALUES (8, 'Old', 30)",
    "BEGIN; INSERT INTO visit (vet) VALUES (99)",
]
DATA = r"""
CREATE TABLE T (Id INTEGER PRIMARY KEY, s TEXT, n INT, r REAL, b BOOL, d DATE, at DATETIME, p DECIMAL(5,2));
INSERT INTO t VALUES (1, 'Äb\c', 7, 2.5, 1, '2024-01-02', '2024-01-02 00:00:00', 3), (2, 'aB%', 0, -1.7, 0, NULL, NULL, 1.5),
    (3, NULL, NULL, NULL, NULL, '2023-05-06', '2023-05-06 07:08:09', NULL), (4, 'B', -4, 0, 1, NULL, NULL, 2);
"""
QUERIES = [
    r"SELECT s LIKE 'Ab%', s LIKE 'ä%', s LIKE '%\c', s NOT LIKE 'b', s NOT LIKE s, s LIKE '%!%' ESCAPE '!' FROM t",
    "SELECT s GLOB '[a-c]?*', upper(s), lower(s), length(s), s || n || b, instr(s, 'B'), trim(s, 'a') FROM t",
    "SELECT n / 2, 5 / n, n % 3, r / 2, n / 2.0, 2 * n / 3 * 2, -n / 3, p * n, (n > 0) + b FROM t",
    "SELECT CAST(r AS INTEGER), CAST(n AS REAL) / 3, CAST(n AS TEXT), round(r), round(r / 3, 2), abs(n) FROM t",
    "SELECT id FROM t ORDER BY n LIMIT 2",
    "SELECT (SELECT n FROM t ORDER BY id) FROM t LIMIT -1 OFFSET 1",
    "SELECT id FROM t ORDER BY s COLLATE NOCASE DESC",
    "SELECT id FROM t WHERE b = 1 AND n",
    "SELECT n IS 7, n IS NOT 7, n IS NOT NULL, ifnull(b, 0), iif(n, 'y', 'n'), CASE n WHEN 7 THEN 1 END FROM t",
    "SELECT sum(n) / 2, sum(b), avg(n), max(b), count(*) / 3, group_concat(n), sum(n) FILTER (WHERE b) / 2 FROM t",
    "SELECT sum(n) OVER (ORDER BY id) / 2, rank() OVER (ORDER BY n) FROM t ORDER BY id",
    "SELECT date(at), datetime(d), strftime('%Y-%m', at), d > '2024-01', at >= '2024-01-02' FROM t",
    "SELECT x / 2 FROM (SELECT sum(n) AS x FROM t)",
    "SELECT x / 2, y / 2 FROM (SELECT n / 2 AS x, round(n) AS y FROM t)",
    "SELECT a.id, z.id FROM t a JOIN t z ON a.id = z.id + 1 WHERE a.id IN (SELECT id FROM t WHERE b) ORDER BY 1",
    "WITH RECURSIVE c (x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c WHERE x < 3) SELECT x FROM c",
]
UNTRANSLATABLE = ["p / 2", "substr(s, -1)", "r || ''", "max(n, 1)", "d - 1", "date(d, '+1 day')"]


def test_constraints_defaults_and_sequences(migration):
    assert list(migration.file(SCHEMA)) == ['column "mail" of table "Owner"']
    for sql in ACCEPTED:
        migration.source.executescript(sql)
        migration.run(sql)
    for table in ("owner", "pet", "visit"):
        assert migration.rows(f"TABLE {table}") == migration.source.execute(f"SELECT * FROM {table}").fetchall()
    assert {("pet_key",), ("young",), ("of_pet",)} <= set(migration.rows("SELECT conname FROM pg_constraint"))
    for sql in REFUSED:
        with pytest.raises(sqlite3.IntegrityError):
            migration.source.executescript(sql)
        with pytest.raises(exdbsql.IntegrityError):
            migration.run(sql)


def test_defaults_read_the_clock_in_utc(migration):
    assert not migration.file("""CREATE TABLE t (a DATETIME DEFAULT CURRENT_TIMESTAMP, b TEXT DEFAULT (datetime('now')),
        c INT DEFAULT (strftime('%s', 'now')), d TIMESTAMPTZ DEFAULT CURRENT_TIMESTAMP)""")
    migration.run("SET TimeZone = 'Asia/Tokyo'; INSERT INTO t DEFAULT VALUES")
    assert migration.rows("SELECT a::text = b, extract(epoch FROM a) = c, to_timestamp(c) = d FROM t") == [(True,) * 3]


def test_what_is_not_translated_is_listed(migration):
    migration.source.create_collation("localized", lambda left, right: 0)
    omissions = migration.file("""
        CREATE TABLE t (k TEXT PRIMARY KEY ON CONFLICT REPLACE, up TEXT REFERENCES t, h AS (hex(up)),
            l TEXT COLLATE localized DEFAULT (randomblob(2)), x REFERENCES missing);
        INSERT INTO t VALUES (NULL, 'a', '', NULL);
        CREATE VIRTUAL TABLE words USING fts5(body);
        CREATE TRIGGER log AFTER INSERT ON t BEGIN SELECT 1; END;
        PRAGMA user_version = 7;
        CREATE VIEW broken AS SELECT * FROM missing;""")
    parts = ["primary key", 'column "h"', 'column "l"', 'default of column "l"', "foreign key (up)", "foreign key (x)"]
    others = {'table "t"', 'virtual table "words"', 'trigger "log"', 'view "broken"', "PRAGMA user_version = 7"}
    assert set(omissions) == {f'{part} of table "t"' for part in parts} | others
    assert migration.rows("SELECT h FROM t") == [("61",)]
    assert migration.rows("SELECT convalidated FROM pg_constraint WHERE contype = 'f'") == [(False,)]


@pytest.mark.parametrize("query", QUERIES)
def test_a_view_answers_as_in_sqlite(migration, query):
    assert not migration.file(f"{DATA} CREATE VIEW early AS SELECT * FROM v; CREATE VIEW v AS {query}")
    rows = migration.rows("TABLE early")
    found = [tuple(float(value) if isinstance(value, Decimal) else value for value in row) for row in rows]
    assert found == migration.source.execute(query).fetchall()


@pytest.mark.parametrize("expression", [*UNTRANSLATABLE, "s, max(n)", "d > '2024'", "CAST(n AS NUMERIC) / 2"])
def test_a_view_that_could_answer_differently_is_listed(migration, expression):
    assert list(migration.file(f"{DATA} CREATE VIEW v AS SELECT {expression} FROM t")) == ['view "v"']

"""A change has the same answers, errors and rows whether or not the generator omits the steps that are off."""

import re
from contextlib import ExitStack
from decimal import Decimal
from random import Random

import pytest
from long_runs import soak

from exdbsql import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.batches import Batch
from exdbsql.engine.query.codegen import change_steps
from exdbsql.schema.errors import Error, InternalError

SCHEMA = """
CREATE TABLE account (id integer PRIMARY KEY, login varchar(2) UNIQUE, credit numeric(6, 2) NOT NULL DEFAULT 0,
    boss integer REFERENCES account ON DELETE SET NULL, score real, CHECK (credit > -5));
CREATE INDEX by_boss ON account (boss);
CREATE TABLE post (id serial PRIMARY KEY, author integer REFERENCES account ON DELETE CASCADE, slug text,
    views smallint DEFAULT 0, twice integer GENERATED ALWAYS AS (views * 2) STORED, UNIQUE (author, slug));
CREATE INDEX by_author ON post (author);
CREATE TABLE tag (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text, uses integer);
CREATE UNIQUE INDEX tag_name ON tag (lower(name));
CREATE TABLE visit (login varchar(2) REFERENCES account (login) ON UPDATE CASCADE ON DELETE CASCADE, n integer UNIQUE);
CREATE INDEX by_login ON visit (login);
"""
TABLES = ("account", "post", "tag", "visit")
VALUES = {
    "k": [1, 2, 3, 4] * 6 + [None, "2", 2.0, Decimal(3), 2**40, True],
    "t": ["a", "b", "A", "c"] * 3 + [None, "long", "a    ", 1],
    "n": [1, -3, 0.125, 1.005, -0.001, Decimal("2.5"), None, 2**31, 1e30, "1.5", float("nan")],
}
STATEMENTS = [
    ("INSERT INTO account (id, login) VALUES (?, ?)", "kt"),
    ("INSERT INTO account (id, boss, score) VALUES (?, ?, ?) RETURNING *", "kkn"),
    ("INSERT INTO account (id, login) VALUES (?, ?) ON CONFLICT DO NOTHING RETURNING id", "kt"),
    ("INSERT INTO account (id, login) VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET login = excluded.login", "kt"),
    ("INSERT INTO account (id, login) VALUES (?, ?) ON CONFLICT (login) DO UPDATE SET boss = excluded.id", "kt"),
    ("UPDATE account SET credit = credit + ? WHERE id = ? RETURNING credit", "nk"),
    ("UPDATE account SET credit = credit * ? - ? WHERE login = ?", "nnt"),
    ("UPDATE account SET credit = ? WHERE id = ? RETURNING credit + ?", "nkn"),
    ("UPDATE account SET login = login || ? WHERE id = ? AND credit >= 0", "tk"),
    ("UPDATE account SET boss = ? WHERE id = ? RETURNING 6 / (boss - 1)", "kk"),
    ("DELETE FROM account WHERE id = ? RETURNING login", "k"),
    ("DELETE FROM account WHERE login = ?", "t"),
    ("INSERT INTO post (author, slug) VALUES (?, ?) RETURNING id", "kt"),
    ("INSERT INTO post (author, slug) VALUES (?, ?), (?, ?) RETURNING id", "ktkt"),
    (
        (
            "INSERT INTO post (author, slug) VALUES (?, ?) ON CONFLICT (author, slug) "
            "DO UPDATE SET views = post.views + 1 WHERE post.views < 2 RETURNING id, twice"
        ),
        "kt",
    ),
    ("UPDATE post SET slug = ?, views = views + ? WHERE author = ? AND slug = ?", "tnkt"),
    ("INSERT INTO tag (name) VALUES (?) ON CONFLICT DO NOTHING", "t"),
    ("UPDATE tag SET name = ?, uses = coalesce(uses, 0) + 1 WHERE id = ?", "tk"),
    ("INSERT INTO visit VALUES (?, ?)", "tk"),
    ("INSERT INTO visit VALUES (?, ?) ON CONFLICT (n) DO UPDATE SET login = excluded.login", "tk"),
    ("SELECT id FROM post WHERE author = ? ORDER BY id", "k"),
    ("SELECT credit FROM account WHERE id = ?", "k"),
    ("UPDATE post SET views = views + 1 WHERE author = ? RETURNING id", "k"),
    ("UPDATE post SET slug = ? WHERE author = ?", "tk"),
    ("UPDATE post SET author = ? WHERE id = (SELECT id FROM post WHERE id > ? ORDER BY id LIMIT 1)", "kk"),
    ("UPDATE account SET login = ? WHERE id IN (?, ?)", "tkk"),
    ("UPDATE account a SET credit = (SELECT credit FROM account WHERE id = a.boss) + 1 WHERE id >= ?", "k"),
    ("UPDATE account SET score = (SELECT count(*) FROM post WHERE author = ?) WHERE id = ?", "kk"),
    ("DELETE FROM post WHERE author = ? AND views > 0 RETURNING id, slug", "k"),
    ("DELETE FROM account WHERE boss = ?", "k"),
    ("INSERT INTO post (author, slug) SELECT boss, login FROM account WHERE id <= ? RETURNING id", "k"),
    ("INSERT INTO tag (name) SELECT ? WHERE NOT EXISTS (SELECT FROM account WHERE id = ?)", "tk"),
    ("INSERT INTO tag (name) VALUES (?), ((SELECT login FROM account WHERE id = ?))", "tk"),
    ("INSERT INTO account (id, login, boss) VALUES (?, ?, ?), (?, ?, NULL)", "ktkkt"),
    ("SELECT lastval()", ""),
    *[
        (sql, "")
        for sql in ("BEGIN", "BEGIN", "BEGIN", "COMMIT", "COMMIT", "SAVEPOINT s", "RELEASE s", "ROLLBACK TO s")
    ],
]


def outcome(connection, sql, values=()):
    try:
        cursor = (connection.executemany if type(values) is list else connection.execute)(sql, values)
    except InternalError:
        raise
    except Error as error:
        if sql != "ROLLBACK TO s" and outcome(connection, "ROLLBACK TO s")[0] != "ROLLBACK":
            connection.rollback()
        return error.sqlstate, re.sub(r"row \d+ of table visit", "a hidden row id", str(error))
    return cursor.statusmessage, cursor.description, cursor.description and sorted(map(repr, cursor))


def history(seed, steps):
    random = Random(seed)
    with ExitStack() as stack:
        database = stack.enter_context(Database("differential", Engine(load_dictionary(SCHEMA), debug=True)))
        sessions = [database.connect(), database.connect()]
        for session in sessions:
            stack.callback(session.close)
            session.autocommit = True
        for step in range(steps):
            session = sessions[random.random() < 0.25]
            sql, kinds = random.choice(STATEMENTS)
            values = tuple(random.choice(VALUES[kind]) for kind in kinds)
            if sql.startswith(("UPDATE", "DELETE")) and "RETURNING" not in sql and random.random() < 0.2:
                values = [values, tuple(random.choice(VALUES[kind]) for kind in kinds)]
            yield step, sql, repr(values), outcome(session, sql, values)
            if step % 10 == 0:
                yield [outcome(session, f"SELECT * FROM {table}") for table in TABLES]


@pytest.mark.parametrize(("seed", "steps"), [(0, 1500), *(soak(seed, 6000) for seed in range(1, 5))])
@pytest.mark.slow
def test_two_sessions(seed, steps, monkeypatch):
    fast = list(history(seed, steps))
    monkeypatch.setattr(change_steps, "queues_events", lambda *_: True)
    monkeypatch.setattr(change_steps, "reads_after_writes", lambda _: True)
    monkeypatch.setattr(change_steps, "has_one_row", lambda _: False)
    monkeypatch.setattr(Batch, "equals_separate_runs", lambda *_: False)
    for found, expected in zip(fast, history(seed, steps), strict=True):
        assert found == expected

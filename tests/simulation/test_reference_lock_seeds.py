"""DDL on either table of a foreign key comes just before a writer locks a table or ends a statement. No write may fail.

Between statements, the DDL must get its lock exactly if no row of the transaction has needed that table.
"""

from concurrent.futures import ThreadPoolExecutor
from io import StringIO
from itertools import count
from random import Random

import pytest

import exdbsql
from exdbsql.engine.ddl import truncation
from exdbsql.engine.txn.writes import actions, references
from exdbsql.session.locking.locks import SessionLocks
from exdbsql.session.transactions import statement_restart

from .test_partition_lock_seeds import sessions

PARENTS = 40
SETUP = (
    "CREATE TABLE p (id int PRIMARY KEY, v int)",
    f"INSERT INTO p SELECT g, 0 FROM generate_series(1, {PARENTS}) g",
    "CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON DELETE SET NULL, mark int)",
    "CREATE PROCEDURE put(a int, b int) LANGUAGE sql AS 'INSERT INTO c VALUES (a, b)'",
    "CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.mark = TG_ARGV[0]; RETURN NEW; END'",
    """CREATE FUNCTION pass_on() RETURNS trigger LANGUAGE plpgsql
       AS 'BEGIN INSERT INTO c SELECT NEW.id, NEW.p WHERE NEW.id > 0; RETURN NULL; END'""",
    "CREATE TABLE inbox (id int, p int)",
    "CREATE TRIGGER t AFTER INSERT ON inbox FOR EACH ROW EXECUTE FUNCTION pass_on()",
)


def set_up(admin, con):
    for one in admin, con:
        one.autocommit = True
        one.execute("SET row_locks = wait")
        one.execute("SET read_consistency = current")
        one.execute("SET default_transaction_isolation = 'read committed'")
    for sql in SETUP:
        admin.execute(sql)


def copy(con, rows):
    text = "".join(f"{key},{parent or ''}\n" for key, parent in rows)
    con.cursor().copy_expert("COPY c (id, p) FROM STDIN (FORMAT csv)", StringIO(text))


INSERTS = (
    copy,
    lambda con, rows: con.execute("INSERT INTO c VALUES (?, ?), (?, ?)", rows[0] + rows[1]),
    lambda con, rows: con.execute("INSERT INTO inbox VALUES (?, ?), (?, ?)", rows[0] + rows[1]),
    lambda con, rows: con.executemany("INSERT INTO c VALUES (?, ?)", rows),
    lambda con, rows: con.executemany("INSERT INTO c VALUES (?, ?) ON CONFLICT DO NOTHING", rows),
    lambda con, rows: [con.execute("CALL put(?, ?)", row) for row in rows],
)


class World:
    """The sessions, and a model of the rows. `children` has the parent and the mark of each row."""

    def __init__(self, seed, admin, con):
        self.rng, self.admin, self.con, self.keys = Random(seed), admin, con, count(1)
        self.parents, self.children, self.mark, self.held = [*range(1, PARENTS + 1)], {}, None, set()

    def define(self, is_between_statements):
        mark = self.rng.randrange(1, 100)
        rewrite = f"ALTER TABLE p ALTER v TYPE int USING {mark}"
        trigger = f"CREATE OR REPLACE TRIGGER t BEFORE UPDATE ON c FOR EACH ROW EXECUTE FUNCTION mark({mark})"
        sql = self.rng.choice((rewrite, rewrite, trigger, "TRUNCATE c"))
        is_held = ("p" if sql is rewrite else "c") in self.held
        is_free = is_between_statements and not is_held
        self.admin.execute(f"SET lock_timeout = {5000 if is_free else 20}")
        try:
            self.admin.execute(sql)
        except exdbsql.OperationalError as error:
            assert error.sqlstate == "55P03" and not is_free, "an unneeded table is locked"
        else:
            assert not is_held, "a needed table is not locked"
            if sql is trigger:
                self.mark = mark
            elif sql is not rewrite:
                self.children.clear()

    def any_parent(self):
        return self.rng.choice((None, self.rng.choice(self.parents[:3])))

    def insert(self):
        rows, write = [(next(self.keys), self.any_parent()) for _ in range(2)], self.rng.choice(INSERTS)
        rows = rows[:1] if write is INSERTS[-1] else rows
        write(self.con, rows)
        self.children |= {key: (parent, None) for key, parent in rows}
        self.held |= {"c", "p"} if any(parent for _, parent in rows) else {"c"}

    def update(self):
        key, parent = self.rng.choice([0, *self.children]), self.any_parent()
        self.con.execute("UPDATE c SET p = ? WHERE id = ?", (parent, key))
        self.held.add("c")
        if key in self.children:
            self.held |= {"p"} if parent not in (None, self.children[key][0]) else set()
            self.children[key] = parent, self.mark

    def delete(self):
        parent = self.rng.choice((0, self.parents[0]))
        self.con.execute("DELETE FROM p WHERE id = ?", (parent,))
        self.held |= {"p", "c"} if parent else {"p"}
        if parent:
            self.parents.remove(parent)
            self.children |= {key: (None, self.mark) for key, row in self.children.items() if row[0] == parent}


def run_seed(seed, monkeypatch):
    def after_ddl(method):
        def call(owner, *arguments):
            if owner is con.session.coordination and is_writing and world.rng.random() < 0.3:
                other_thread.submit(world.define, False).result()
            return method(owner, *arguments)

        return call

    with (
        sessions(in_cluster=seed % 2) as (admin, con),
        ThreadPoolExecutor(1) as other_thread,
        monkeypatch.context() as patch,
    ):
        world, is_writing = World(seed, admin, con), False
        patch.setattr(truncation, "FEW_ROWS", 1)
        for name in "lock_weakly", "end_statement":
            patch.setattr(SessionLocks, name, after_ddl(getattr(SessionLocks, name)))
        set_up(admin, con)
        for _ in range(16):
            if statements := world.rng.randrange(3):
                con.execute("BEGIN")
            for _ in range(statements or 1):
                is_writing = True
                world.rng.choice((world.insert, world.insert, world.update, world.delete))()
                is_writing = False
                if statements:
                    world.define(True)
            con.commit()
            world.held.clear()
            assert {row[0]: row[1:] for row in admin.execute("SELECT * FROM c")} == world.children


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 60), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds, monkeypatch):
    for seed in seeds:
        run_seed(seed, monkeypatch)


@pytest.mark.parametrize(
    ("owner", "rule"),
    [
        (statement_restart, "_rules"),
        (actions, "lock_table"),
        (references, "lock_table"),
        (SessionLocks, "release_spare"),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, owner, rule):
    monkeypatch.setattr(owner, rule, lambda *_: None)
    with pytest.raises((AssertionError, exdbsql.ConflictError, exdbsql.InternalError)):
        test_seeds(range(0, 40, 2), monkeypatch)

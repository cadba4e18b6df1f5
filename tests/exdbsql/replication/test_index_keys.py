"""The keys of costly indexes are computed on the origin, outside the commit lock."""

from dataclasses import replace

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.tables import definition_compiler
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.prepare import Planner
from exdbsql.engine.txn.certifying import claims
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.upgrade.levels import use_level
from exdbsql.schema.errors import IntegrityError
from logged_ddl import apply_prepared, execute_ddl

TABLE = "CREATE TABLE t (id int PRIMARY KEY, body text, n int)"
UNIQUE = "CREATE UNIQUE INDEX i ON t (repeat(body, 2))"
CHANGES = (
    "INSERT INTO t VALUES (0, 'a')",
    "INSERT INTO t SELECT n, n::text FROM generate_series(1, 30) n",
    *(f"UPDATE t SET {one} WHERE id < {n}" for one in ("n = 1", "body = body || 'x'") for n in (1, 20)),
    *(f"DELETE FROM t WHERE id < {n}" for n in (1, 20)),
)


class Engines:
    """A standalone database, or an origin and a follower that apply one log."""

    def __init__(self, count, *ddl):
        self.all = [Database(Dictionary()) for _ in range(count)]
        self.origin = self.all[0]
        for node, engine in enumerate(self.all if count > 1 else ()):
            engine.enter_cluster(node, 1)
            engine.certification.claims.are_required = True
        for sql in ddl:
            self.commit(sql)

    def begin(self, *statements):
        transaction = self.origin.begin()
        for sql in statements:
            if sql.startswith(("CREATE", "ALTER", "DROP")):
                execute_ddl(transaction, sql)
            else:
                bound = Planner(transaction.catalog or self.origin).prepare(sql)
                bound.statement.run(transaction, bound.bind(()))
        return transaction

    def prepare(self, *statements):
        return self.origin.prepare_commit(self.begin(*statements))

    def apply(self, prepared):
        position, outcomes = self.origin.applied_position + 1, set()
        for engine in self.all:
            own = engine is self.origin
            if prepared.definitions:
                error = apply_prepared(engine, position, prepared, is_origin=own)
            else:
                rows = prepared.write_set if own else WriteSet.from_bytes(prepared.to_bytes())
                error = engine.apply_write_set(position, 0, rows, prepared if own else None)
            outcomes.add(error and error.sqlstate)
        (outcome,) = outcomes
        return outcome

    def commit(self, *statements):
        if self.origin.in_cluster:
            assert self.apply(self.prepare(*statements)) is None
        else:
            self.begin(*statements).commit()


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize(
    "index",
    [
        UNIQUE,
        "CREATE INDEX i ON t (n) WHERE repeat(body, 2) > '2'",
        "CREATE INDEX i ON t USING gin (to_tsvector('simple', body))",
        "ALTER TABLE t ADD CONSTRAINT i EXCLUDE (repeat(body, 2) WITH =)",
        "CREATE INDEX i ON t ((repeat(body, 2)::char(9)), (n * 'NaN'::float8), (id / 3::real), (ARRAY[n]), to_jsonb(n))",
    ],
)
def test_no_commit_evaluates_a_costly_index_under_its_lock(monkeypatch, count, index):
    compiler, engines, locked = definition_compiler.compiler(), Engines(count), []

    def watched(*arguments):
        function = compiler.index_function(*arguments)

        def value_of(row):
            locked.append(any(engine.commit_lock.locked() for engine in engines.all))
            return function.value_of(row)

        return replace(function, value_of=value_of)

    monkeypatch.setattr(definition_compiler, "_compiler", replace(compiler, index_function=watched))
    engines.commit(TABLE, index, "INSERT INTO t VALUES (98, 'y'), (99, 'z')")
    for sql in CHANGES:
        if count == 1:
            engines.commit(sql)
        else:
            prepared, calls = engines.prepare(sql), len(locked)
            assert engines.apply(prepared) is None and len(locked) == calls
        for engine in engines.all:
            engine.table("t").check()
    assert locked and not any(locked)


@pytest.mark.parametrize(
    ("meanwhile", "outcome"),
    [
        (["INSERT INTO t VALUES (2, 'b')"], None),
        (["INSERT INTO t VALUES (2, 'a')"], "23505"),
        (["INSERT INTO t VALUES (2, 'a')", "UPDATE t SET n = 1"], "23505"),
        (["INSERT INTO t VALUES (2, 'a')", "UPDATE t SET body = 'b'"], None),
        (["INSERT INTO t VALUES (2, 'a')", "DELETE FROM t"], None),
        (["INSERT INTO t VALUES (2, 'a')", "DROP INDEX i"], None),
        (["DROP INDEX i", "INSERT INTO t VALUES (2, 'a')", UNIQUE], "40001"),
    ],
)
def test_an_entry_is_compared_with_those_that_its_origin_has_not_seen(meanwhile, outcome):
    engines = Engines(2, TABLE, UNIQUE)
    prepared = engines.prepare("INSERT INTO t VALUES (1, 'a')")
    for sql in meanwhile:
        engines.commit(sql)
    engines.all[1].import_replicated(engines.origin.export_replicated())
    assert engines.apply(prepared) == outcome


@pytest.mark.parametrize(("body", "expected"), [("md5(t)", False), ("(t::timestamp AT TIME ZONE 'CET')::text", True)])
def test_an_index_knows_whether_its_routines_can_read_time_zones(body, expected):
    routine = "CREATE FUNCTION {}(t text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN {}; END$$"
    engines = Engines(1, TABLE, routine.format("g", body), routine.format("f", "g(t)"), "CREATE INDEX i ON t (f(body))")
    assert engines.origin.table("t").indexes["i"].may_read_zones is expected


def test_an_entry_that_needs_dropped_claims_is_aborted(monkeypatch):
    monkeypatch.setattr(claims, "KEPT_VALUES", 1)
    engines = Engines(2, TABLE, UNIQUE)
    prepared = engines.prepare("INSERT INTO t VALUES (1, 'a')")
    engines.commit("INSERT INTO t VALUES (2, 'a')")
    engines.commit("INSERT INTO t VALUES (3, 'b')")
    assert engines.apply(prepared) == "40001"


@pytest.mark.parametrize("own", [[], ["INSERT INTO t VALUES (3, 'b')"]])
def test_the_origin_of_an_index_checks_the_rows_that_were_committed_meanwhile(own):
    engines = Engines(2, TABLE, "INSERT INTO t VALUES (1, 'a')")
    transaction, prepared = engines.begin(UNIQUE, *own), engines.prepare(UNIQUE, *own)
    engines.commit(f"INSERT INTO t VALUES (2, '{'b' if own else 'a'}')")
    with pytest.raises(IntegrityError):
        engines.origin.prepare_commit(transaction)
    assert engines.apply(prepared) == "40001"


def test_no_session_sees_the_old_keys_of_an_entry_that_aborts(monkeypatch):
    engines = Engines(2, TABLE, UNIQUE, "INSERT INTO t VALUES (1, 'a')")
    loser = engines.prepare("UPDATE t SET body = 'x'")
    engines.commit("UPDATE t SET body = 'b'")
    follower, seen = engines.all[1], []
    store, publish = follower.table("t"), follower.publish
    look = lambda *given, **named: (
        seen.append(store.indexes["i"].value_of(store.rows_at()[1])),
        publish(*given, **named),
    )
    monkeypatch.setattr(follower, "publish", look)
    assert engines.apply(loser) == "40001"
    assert seen == ["bb"]


def test_an_entry_with_ddl_and_without_keys_is_compared_with_all_rows(monkeypatch):
    engines = Engines(2, TABLE, "ALTER TABLE t ADD EXCLUDE (repeat(body, 2) WITH =) INITIALLY DEFERRED")
    engines.commit("INSERT INTO t VALUES (1, 'a')")
    for engine in engines.all:
        use_level(engine, 2)
    monkeypatch.setattr("exdbsql.engine.ddl.ddl_commits.verify_index_keys", lambda *_: {})
    prepared = engines.prepare("CREATE TABLE u (id int)", "INSERT INTO t VALUES (2, 'a')")
    assert [table.keys for table in prepared.write_set.tables] == [None]
    assert engines.apply(prepared) == "23P01"

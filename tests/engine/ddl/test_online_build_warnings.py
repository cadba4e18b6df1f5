"""A preparation on another node than the origin does not verify rows. Only its commit may warn of conflicting keys."""

import pytest

from exdbsql.engine.builds.builder import Builds, OnlineBuilder
from exdbsql.engine.bulk.preparation import prepare_bulk
from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.certifying.write_set import write_set_of
from logged_ddl import apply_ddl, apply_prepared, execute_ddl


@pytest.mark.parametrize("alter", ["", "ALTER TABLE t ADD n int;"])
@pytest.mark.parametrize("is_overtaken", [True, False])
def test_conflicting_keys_are_reported_only_if_the_index_commits(caplog, alter, is_overtaken):
    engine = Database(Dictionary())
    engine.in_cluster = engine.certification.claims.are_required = True
    assert apply_ddl(engine, 1, "CREATE TABLE t (id int PRIMARY KEY)") is None
    transaction = engine.begin()
    execute_ddl(transaction, f"{alter} CREATE UNIQUE INDEX i ON t (abs(id))")
    transaction.own_builds().key = b"key"
    prepared = engine.prepare_commit(transaction)
    changes = [(engine.table("t"), {1: (1,), -1: (-1,)})]
    if is_overtaken:
        assert engine.apply_write_set(2, 1, write_set_of(changes, 1), None) is None
    else:  # The rows stand for those that conflict only with this node's Unicode data.
        with engine.commit_lock:
            engine.publish(changes, 1)
    builds = engine.online_builds[b"key"] = Builds()
    prepare_bulk(
        engine, prepared.definitions.resolved, {}, OnlineBuilder(builds, engine.commit_lock), prepared.write_set
    )
    error = apply_prepared(engine, 3, prepared)
    expected = ("40001", 0) if is_overtaken else (None, 1)
    assert (error and error.sqlstate, caplog.text.count("conflicting keys")) == expected

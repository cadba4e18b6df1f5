"""An invalid write set voids its log entry, so the state of one node must not make it invalid."""

import inspect
import sys

import advisory_failures
import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.base.sharing import Sharing
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.values.jsonb import Jsonb


def decoder(rows):
    engine = Database(Dictionary().with_all(parse_ddl("CREATE TABLE t (id int PRIMARY KEY, doc jsonb)")))
    store = engine.tables["t"]
    data = WriteSet(0, (TableWrites(store.definition.id, store.shape, rows),)).to_bytes()
    return lambda: WriteSet.from_bytes(data, engine.tables_by_id).tables[0].rows


def test_a_nested_document_on_a_nearly_full_stack():
    def descend(frames):
        return descend(frames - 1) if frames else decode()

    rows = {1: (1, Jsonb.parse("[" * 200 + "]" * 200))}
    decode = decoder(rows)
    assert descend(sys.getrecursionlimit() - len(inspect.stack(0)) - 100) == rows


@pytest.mark.parametrize("second", [(2, None), None])
def test_a_defect_in_the_pools_of_values(monkeypatch, second):
    monkeypatch.setattr(Sharing, "many", lambda sharing, rows: {}["a defect"])
    rows = {1: (1, None), 2: second}
    assert decoder(rows)() == rows
    assert "a defect" in advisory_failures.take()

"""A rule that loses a locking clause makes the statement fail."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.query import rules
from exdbsql.engine.query.ir.plan import Limit
from exdbsql.engine.query.rules.common import map_plans


def without_limits(plan, statistics):
    return map_plans(plan, lambda node: node.child if isinstance(node, Limit) else node)


@pytest.mark.parametrize("form", ["{}", "INSERT INTO t {}", "UPDATE t SET k = ({})", "DELETE FROM t RETURNING ({})"])
def test_a_lost_clause_is_an_error(form, monkeypatch):
    monkeypatch.setattr(rules, "RULES", (*rules.RULES, (without_limits, (Limit,))))
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t (k integer PRIMARY KEY)")
        with pytest.raises(exdbsql.InternalError, match='lost a locking clause of table "t"'):
            con.execute(form.format("SELECT k FROM t FOR UPDATE"))

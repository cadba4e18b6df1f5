"""A rule that loses a locking clause or a barrier, or repeats a volatile call, makes the statement fail."""

from contextlib import closing
from dataclasses import replace

import pytest

import exdbsql
from exdbsql.engine.query import rules
from exdbsql.engine.query.ir.plan import Derived, Limit, Scan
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


@pytest.mark.parametrize(
    ("kind", "change", "message"),
    [
        (Derived, lambda view: replace(view, is_barrier=False), 'lost the security barrier of view "v"'),
        (Scan, lambda scan: replace(scan, filters=scan.filters * 2), "repeated the call of a volatile function"),
    ],
)
def test_other_mistakes_are_errors(kind, change, message, monkeypatch):
    def rule(plan, statistics):
        return map_plans(plan, lambda node: change(node) if isinstance(node, kind) else node)

    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t (k integer PRIMARY KEY)")
        con.execute("CREATE VIEW v WITH (security_barrier) AS SELECT k FROM t WHERE k < random()")
        monkeypatch.setattr(rules, "RULES", (*rules.RULES, (rule, (kind,))))
        with pytest.raises(exdbsql.InternalError, match=message):
            con.execute("SELECT * FROM v")

"""Recursion in stack segments behaves like ordinary recursion, and the process's limit stays as it is."""

import sys

import pytest

import exdbsql
from exdbsql.schema.threads.recursion import MAX_LEVELS, recursive

pytestmark = pytest.mark.threads


@pytest.mark.parametrize("kind", [ValueError, KeyboardInterrupt])
def test_an_exception_unwinds_every_level_in_order(kind):
    unwound = []

    @recursive
    def descend(levels):
        try:
            if not levels:
                raise kind("innermost")
            descend(levels - 1)
        finally:
            unwound.append(levels)

    with pytest.raises(kind, match="innermost"):
        descend(2000)
    assert unwound == list(range(2001))


def test_an_outer_level_can_catch_an_exception_and_continue():
    @recursive
    def count(levels, divisor):
        try:
            return count(levels - 1, divisor) + 1 if levels else 0 // divisor
        except ZeroDivisionError:
            if levels != 1000:
                raise
            return count(levels, 1)

    assert count(2000, 0) == 2000
    with pytest.raises(RecursionError):
        count(2 * MAX_LEVELS, 1)


@pytest.mark.slow
def test_deep_definitions_are_stored_and_used_within_the_recursion_limit(tmp_path, monkeypatch):
    monkeypatch.delattr(sys, "setrecursionlimit")
    con = exdbsql.connect(tmp_path / "data")
    con.execute(f"CREATE TABLE t (a int CHECK ({'(1 + ' * 250}a{')' * 250} > 250))")
    con.execute("CREATE VIEW v AS " + " UNION ALL ".join(["SELECT a FROM t"] * 550))
    con.commit()
    con.close()
    con = exdbsql.connect(tmp_path / "data")
    con.execute("INSERT INTO t VALUES (1)")
    assert con.execute("SELECT count(*) FROM v").fetchall() == [(550,)]
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("INSERT INTO t VALUES (0)")
    con.close()

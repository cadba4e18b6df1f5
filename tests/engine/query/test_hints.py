"""The search for a similar name runs only if someone reads the hint."""

import difflib
import pickle

import pytest

import exdbsql


@pytest.mark.parametrize(
    ("sql", "near"),
    [
        ("SELECT amont FROM items", "amount"),
        ("SELECT items.amont FROM items", "amount"),
        ("SELECT item.amount FROM items", "items"),
        ("SELECT * FROM item", "items"),
        ("SELECT lenght('a')", "length"),
        ("SELECT NULL::moood", "mood"),
        ("SELECT 'gladd'::mood", "glad"),
    ],
)
def test_a_hint_is_found_when_it_is_read(monkeypatch, sql, near):
    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute("CREATE TABLE items (amount int)")
        con.execute("CREATE TYPE mood AS ENUM ('glad')")
        with monkeypatch.context() as patch, pytest.raises(exdbsql.DatabaseError) as raised:
            patch.delattr(difflib, "get_close_matches")
            con.execute(sql)
    assert pickle.loads(pickle.dumps(raised.value)).hint == raised.value.hint == f'did you mean "{near}"?'

"""DDL checks the earlier writes of its transaction only against the indexes that it affects."""

import pytest

import exdbsql
from exdbsql.engine.txn.integrity import constraints


@pytest.mark.parametrize(
    ("action", "expected"),
    [
        ("ALTER b SET NOT NULL", set()),
        ("RENAME a TO c", set()),
        ("DROP b", set()),
        ("ADD UNIQUE (b)", {"t_b_key"}),
        ("ALTER a TYPE text", {"t_a_key"}),
    ],
)
def test_checked_indexes(tmp_path, monkeypatch, action, expected):
    with exdbsql.connect(tmp_path) as con:
        con.execute("CREATE TABLE t (id int PRIMARY KEY, a int UNIQUE, b int)")
        con.commit()
        con.execute("INSERT INTO t VALUES (1, 1, 1)")
        checked = set()
        monkeypatch.setattr(constraints, "check_index", lambda overlay, index, *_: checked.add(index.name))
        con.execute(f"ALTER TABLE t {action}")
        assert checked == expected

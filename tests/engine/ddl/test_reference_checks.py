"""A commit that alters a referenced table and removes values from it."""

import pytest
from tiny_batches import stage_above

import exdbsql
from exdbsql.engine.ddl import reference_checks

REMOVALS = ["DELETE FROM p WHERE id > 50", "UPDATE p SET code = -code WHERE id > 50"]


@pytest.fixture(params=["memory", "disk"])
def sessions(request, tmp_path, monkeypatch):
    stage_above(monkeypatch, 10)
    with exdbsql.connect(tmp_path / "db") as first, exdbsql.connect(tmp_path / "db") as second:
        first.execute(f"CREATE TABLE p (id int PRIMARY KEY, code int UNIQUE) WITH (storage = {request.param})")
        first.execute("CREATE TABLE c (code int REFERENCES p (code) DEFERRABLE)")
        first.execute("CREATE INDEX ON c (code)")
        first.execute("INSERT INTO p SELECT g, nullif(g, 99) FROM generate_series(1, 100) g")
        first.execute("INSERT INTO c VALUES (1), (60), (NULL)")
        first.commit()
        first.execute("ALTER TABLE p ADD more int")
        first.execute("DELETE FROM c WHERE code = 60")
        second.autocommit = True
        yield first, second


@pytest.mark.parametrize("removal", REMOVALS)
def test_the_commit_does_not_scan_the_children(sessions, monkeypatch, removal):
    first, second = sessions
    monkeypatch.delattr(reference_checks, "validate_rows")
    first.execute(removal)
    second.execute("INSERT INTO c VALUES (2)")
    first.commit()
    assert second.execute("SELECT max(code), max(more) FROM p").fetchall() == [(50, None)]


@pytest.mark.parametrize("removal", REMOVALS)
def test_a_new_child_of_a_removed_value_stops_the_commit(sessions, removal):
    first, second = sessions
    first.execute(removal)
    second.execute("INSERT INTO c VALUES (70)")
    with pytest.raises(exdbsql.IntegrityError, match="c_code_fkey"):
        first.commit()
    assert second.execute("SELECT max(code) FROM p").fetchall() == [(100,)]


def test_swapped_names_do_not_change_the_outcome_of_the_scan():
    """A node of an earlier release scans, and takes the old orphan for a new one."""
    script = """CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1), (2);
        CREATE TABLE c (a int CONSTRAINT a REFERENCES p DEFERRABLE UNIQUE, b int CONSTRAINT b REFERENCES p DEFERRABLE UNIQUE);
        SET session_replication_role = replica; INSERT INTO c VALUES (99, 2); RESET session_replication_role; COMMIT;
        ALTER TABLE p ADD more int; DELETE FROM p WHERE id = 1"""
    swaps = [
        f"ALTER TABLE c RENAME {kind} {old} TO {new}" for kind in ("", "CONSTRAINT") for old, new in ("at", "ba", "tb")
    ]
    with exdbsql.connect() as con:
        for sql in *script.split(";"), *swaps:
            con.execute(sql)
        with pytest.raises(exdbsql.IntegrityError):
            con.commit()

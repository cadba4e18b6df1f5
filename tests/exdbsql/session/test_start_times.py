"""now() and statement_timestamp() are the start of the transaction and of the client's statement, not their first use."""

from contextlib import closing
from time import sleep

import pytest

import exdbsql


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        made.execute(
            "CREATE TABLE seen (s timestamptz DEFAULT statement_timestamp(), t timestamptz DEFAULT now(), n int)"
        )
        yield made


def test_the_statements_of_a_routine_share_the_start_of_its_caller(con):
    con.execute("""DO $$ DECLARE first timestamptz := clock_timestamp(); BEGIN
        FOR i IN 1..50 LOOP INSERT INTO seen (n) VALUES (i); END LOOP;
        SET LOCAL lock_timeout = 0;
        CREATE TABLE copied AS SELECT statement_timestamp() AS s;
        EXECUTE 'INSERT INTO seen (s) SELECT s FROM copied UNION ALL SELECT statement_timestamp()';
        ASSERT statement_timestamp() <= first AND now() = statement_timestamp();
    END $$""")
    assert con.execute("SELECT count(DISTINCT s), bool_and(s = t) FROM seen").fetchall() == [(1, True)]


def test_each_autocommit_statement_has_one_start_of_its_own(con):
    for n in range(50):
        con.execute("INSERT INTO seen (n) VALUES (?)", (n,))
    assert con.execute("SELECT count(DISTINCT s), bool_and(s = t) FROM seen").fetchall() == [(50, True)]


@pytest.mark.parametrize("is_explicit", [False, True])
def test_a_transaction_starts_before_its_first_use_of_now(con, is_explicit):
    con.autocommit, previous = is_explicit, con.execute("SELECT now()").fetchone()[0]
    for _ in range(50):
        con.execute("BEGIN" if is_explicit else "SELECT 1")
        sleep(0.0001)  # Two statements can start within one microsecond, the resolution of a timestamp.
        (between,) = con.execute("SELECT clock_timestamp()").fetchone()
        sleep(0.0001)
        began, started = con.execute("SELECT now(), statement_timestamp()").fetchone()
        con.commit()
        assert previous < began < between < started
        previous = started


def test_a_commit_in_a_procedure_starts_only_a_new_transaction(con):
    con.execute("DO $$ BEGIN INSERT INTO seen (n) VALUES (1); COMMIT; INSERT INTO seen (n) VALUES (2); END $$")
    assert con.execute("SELECT count(DISTINCT s), count(DISTINCT t) FROM seen").fetchall() == [(1, 2)]

"""Every pair of types, operator and form against the PostgreSQL server that EXDBSQL_POSTGRESQL names.

The database must have the collation C or C.UTF-8. A fixed sample runs by default; EXDBSQL_MATRIX=all runs everything.
"""

import os
import random

import pytest
from coercion_matrix import TYPES, differences, setup, statements

import exdbsql

SAMPLE = 0.02


@pytest.fixture(scope="module")
def connections():
    target = os.environ.get("EXDBSQL_POSTGRESQL")
    if not target:
        pytest.skip("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL database")
    import psycopg

    schema = f"coercion_{os.getpid()}"
    ours = exdbsql.connect()
    ours.autocommit = True
    with psycopg.connect(target, autocommit=True, prepare_threshold=None) as theirs:
        theirs.execute(f"CREATE SCHEMA {schema}; SET search_path = {schema}; SET timezone = 'UTC'; SET jit = off")
        try:
            for sql in setup():
                ours.execute(sql)
                theirs.execute(sql)
            yield ours, theirs
        finally:
            theirs.execute(f"DROP SCHEMA {schema} CASCADE")
            ours.close()


@pytest.mark.sampled
@pytest.mark.parametrize("left", TYPES)
def test_answers_equal_those_of_postgresql(connections, left):
    cases = [case for right in TYPES for case in statements(left, right)]
    if os.environ.get("EXDBSQL_MATRIX") != "all":
        cases = random.Random(left).sample(cases, int(len(cases) * SAMPLE))
    found = list(differences(*connections, cases))
    assert not found, "\n".join(found)

"""Long chains of common tables under LIMIT do not exhaust the stack."""

import pytest

from tests.engine.query.golden import Session


@pytest.mark.parametrize("length", [90, 600])
def test_a_chain_of_common_tables(length):
    tables = "".join(f", c{i + 1} AS (SELECT g FROM c{i})" for i in range(length))
    query = f"WITH c0 AS (SELECT generate_series(1, 5) AS g){tables} SELECT g FROM c{length} LIMIT 2"
    assert Session().run(query) == (["g"], [(1,), (2,)])

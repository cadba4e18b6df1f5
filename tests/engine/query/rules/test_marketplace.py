"""The statements of benchmarks/statements.py read as many rows from large tables as from small ones."""

from pathlib import Path

import pytest
from rows_read import two_sizes

FOLDER = Path(__file__).resolve().parents[4] / "benchmarks/marketplace"
SELECTIVE = (FOLDER / "statements.sql").read_text().partition("-- Whole tables")[0]


@pytest.fixture(scope="module")
def sizes():
    with two_sizes((FOLDER / "schema.sql").read_text(), (4000, 16_000)) as sizes:
        yield sizes


@pytest.mark.sampled
@pytest.mark.parametrize("sql", [line for line in SELECTIVE.splitlines() if line.endswith(";")])
def test_rows_read_do_not_grow(sizes, sql):
    sizes.flat(sql)

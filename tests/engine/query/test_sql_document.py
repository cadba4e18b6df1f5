"""The query of docs/reference/functions.md lists the functions."""

from pathlib import Path

import pytest

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.query.binder.functions.calls import FORMS
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES, WINDOW_FUNCTIONS
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.prepare import Planner
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.domains import ELEMENT_CHECK, FIELD_CHECK

DOCS = Path(__file__).parents[3] / "docs" / "reference"
FUNCTION_PAGE = (DOCS / "functions.md").read_text(encoding="utf-8")
WRITTEN_OTHERWISE = {
    ELEMENT_CHECK,
    FIELD_CHECK,
    "overlaps",
    "coalesce",
    "nullif",
    "greatest",
    "least",
    "grouping",
    "position",
    "date",
}
"""What has a syntax of its own, though the engine has it as a function."""
EXISTING = {*REGISTRY.functions, *AGGREGATE_NAMES, *WINDOW_FUNCTIONS, *FORMS} - WRITTEN_OTHERWISE


def test_each_function_that_exists_is_listed() -> None:
    with exdbsql.connect() as con:
        listed = {name for (name,) in con.execute(FUNCTION_PAGE.split("```sql")[1].split("```")[0])}
    assert EXISTING - listed == set()


@pytest.mark.sampled
@pytest.mark.parametrize("name", sorted(EXISTING))
def test_the_binder_finds_each_function(name: str) -> None:
    try:
        Planner(Database(Dictionary())).prepare(f"SELECT {name}()")
    except Error as error:
        assert error.message != f"function {name} does not exist"
        assert error.sqlstate != "0A000" or "outside of FROM" in error.message

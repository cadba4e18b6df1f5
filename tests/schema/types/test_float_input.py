"""Underscores in the text of numbers, with the results of PostgreSQL 18."""

from decimal import Decimal

import pytest

import exdbsql
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.number_types import with_any_digits
from exdbsql.schema.types.sql_types import DOUBLE, INTEGER, NUMERIC, REAL
from exdbsql.schema.versioning.overrides import former_rules


@pytest.mark.parametrize("kind", [REAL, DOUBLE])
@pytest.mark.parametrize("text", ["1_0", "1_0.5", ".2_5"])
def test_a_float_has_none_except_in_stored_data(kind, text):
    with pytest.raises(DataError) as raised:
        kind.parse(text)
    assert raised.value.sqlstate == "22P02"
    assert with_any_digits(kind.parse, text) == float(text)


def test_integers_and_numerics_may_have_them():
    assert (INTEGER.parse("1_0"), NUMERIC.parse("1_0.5")) == (10, Decimal("10.5"))


def test_a_stored_view_keeps_its_constant(tmp_path):
    with exdbsql.connect(str(tmp_path)) as con, former_rules():
        con.execute("CREATE VIEW v AS SELECT '1_0'::float8, gen_random_uuid() IS NULL")
    with exdbsql.connect(str(tmp_path)) as con:
        assert con.execute("TABLE v").fetchall() == [(10, False)]

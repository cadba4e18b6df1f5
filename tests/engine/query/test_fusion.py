"""Fused and inlined calls give the results of the separate ones."""

from contextlib import closing
from datetime import datetime

import pytest

import exdbsql
from exdbsql.engine.upgrade.rules import LEVEL_1_RULES
from exdbsql.schema.versioning.overrides import overriding

MOMENTS = """
CREATE TABLE t AS SELECT start + step * interval '30 minutes' - early AS at
FROM unnest('{2023-10-28, 2023-12-31, 2011-12-29, 0010-12-31}'::timestamptz[]) start, generate_series(0, 96) step,
    unnest('{0, 1 microsecond}'::interval[]) early
UNION ALL VALUES (NULL), ('infinity'::timestamptz), ('-infinity')
"""


@pytest.fixture(scope="module")
def con():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        connection.execute(MOMENTS)
        yield connection


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/St_Johns", "Pacific/Apia", "UTC", "UTC+3"])
def test_a_period_in_a_zone(con, zone):
    for unit in ("hour", "day", "WEEKS", "month", "decade"):
        local = f"at AT TIME ZONE '{zone}'"
        fused, separate = f"date_trunc('{unit}', {local})", f"date_trunc('{unit}', coalesce({local}, {local}))"
        assert con.execute(f"SELECT at FROM t WHERE {fused} IS DISTINCT FROM {separate}").fetchall() == []


@pytest.mark.parametrize(("unit", "zone"), [("fortnight", "UTC"), ("day", "Nowhere/Town")])
def test_a_bad_unit_or_zone_fails_only_with_a_value(con, unit, zone):
    sql = f"SELECT date_trunc('{unit}', at AT TIME ZONE '{zone}') FROM t WHERE at IS "
    assert con.execute(sql + "NULL").fetchall() == [(None,)]
    with pytest.raises(exdbsql.DataError, match="not recognized"):
        con.execute(sql + "NOT NULL")


def test_an_override_of_date_trunc_applies(con):
    with overriding(LEVEL_1_RULES):
        rows = con.execute(
            "SELECT min(date_trunc('decade', (at - interval '5 years') AT TIME ZONE 'UTC')) FROM t WHERE isfinite(at)"
        )
        assert rows.fetchall() == [(datetime(1, 1, 1),)]


def test_letter_case(con):
    rows = con.execute("SELECT upper(s), lower(s) FROM unnest(ARRAY['aB', 'aßİ', NULL]) s").fetchall()
    assert rows == [("AB", "ab"), ("Aßİ", "aßi"), (None, None)]

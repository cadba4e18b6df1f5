"""The type numeric has no negative zero."""

import pytest

import exdbsql

ZEROS = [
    *("z * m", "m * z", "0 * m", "z * -1", "0 * -1.0", "sum(z * m)", "avg(z * m)", "min(z * m)"),
    *("z / m", "round(z, 40) / m", "m / 1e2000", "m / 'Infinity'", "m % 1", "mod(m, 1)", "div(m, 3)", "-z", "m - m"),
    *("power(m / 1000, 999)", "log(0.5, 1.0)", "sign(z * m)", "'-0.0'::numeric", "'-0'::float8::numeric"),
    *("round((m / 1000)::float8::numeric, 1)", "to_number('-0', 'S9')", "'-0.0'::jsonb::numeric", "lcm(z, m)"),
]


@pytest.mark.parametrize("zero", ZEROS)
def test_a_zero_has_no_sign(zero):
    con = exdbsql.connect()
    ((value, as_float),) = con.execute(f"SELECT {zero}, ({zero})::float8::text FROM (VALUES (0.0, -1.0)) t (z, m)")
    con.close()
    assert (value, value.is_signed(), as_float) == (0, False, "0")

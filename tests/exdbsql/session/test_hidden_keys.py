"""An error omits the keys that the role could not read when the error arose, even if that role has ended since."""

from contextlib import closing

import pytest

import exdbsql

INSERT = "INSERT INTO s.booking VALUES (1, '[1,9000)')"
BECOME = "SET LOCAL ROLE app"
DEFER = "SET CONSTRAINTS ALL DEFERRED"
REPORT = "GET STACKED DIAGNOSTICS d = PG_EXCEPTION_DETAIL; RAISE exclusion_violation USING DETAIL = d"
PROGRAMS = {
    "commit": ["BEGIN", BECOME, DEFER, INSERT, "COMMIT"],
    "undone SET ROLE": ["BEGIN", "SET ROLE app", DEFER, INSERT, "COMMIT AND CHAIN"],
    "set constraints": ["BEGIN", BECOME, DEFER, INSERT, "SET CONSTRAINTS ALL IMMEDIATE"],
    "do": [f"DO $$BEGIN {BECOME}; {INSERT}; END$$"],
    "end of do": [f"DO $$BEGIN {BECOME}; {DEFER}; {INSERT}; END$$"],
    "commit in do": [f"DO $$BEGIN {BECOME}; {DEFER}; {INSERT}; COMMIT; END$$"],
    "handler": [f"DO $$DECLARE d text; BEGIN {BECOME}; {INSERT}; EXCEPTION WHEN OTHERS THEN {REPORT}; END$$"],
    "other handler": [f"DO $$BEGIN {BECOME}; {INSERT}; EXCEPTION WHEN no_data_found THEN END$$"],
    "set_config": ["INSERT INTO s.booking SELECT 1, '[1,9000)' WHERE set_config('role', 'app', true) > ''"],
    "procedure": [f"CREATE PROCEDURE p() LANGUAGE sql AS $${BECOME}; {INSERT}$$", "CALL p()"],
    "set clause": [f"CREATE PROCEDURE p() SET role = app LANGUAGE sql AS $${INSERT}$$", "CALL p()"],
    "create table as": [
        f"CREATE FUNCTION f() RETURNS int LANGUAGE sql AS $${BECOME}; {INSERT} RETURNING 1$$",
        "CREATE TABLE copy AS SELECT f()",
    ],
    "definer": [
        f"CREATE FUNCTION f() RETURNS void SECURITY DEFINER LANGUAGE sql AS $${INSERT}$$",
        "ALTER FUNCTION f OWNER TO app",
        "SELECT f()",
    ],
}


def detail_of(con, program, secured):
    for sql in (
        "CREATE ROLE app",
        "CREATE SCHEMA s AUTHORIZATION app",
        "CREATE TABLE s.booking (tenant int, slot int4range) PARTITION BY LIST (tenant)",
        "CREATE TABLE s.leaf PARTITION OF s.booking (EXCLUDE USING gist (slot WITH &&) DEFERRABLE) DEFAULT",
        "INSERT INTO s.booking VALUES (2, '[4141,4747)')",
        "GRANT ALL ON s.booking, s.leaf TO app",
        "CREATE POLICY own ON s.booking USING (tenant = 1)",
        *(f"ALTER TABLE s.{table} ENABLE ROW LEVEL SECURITY" for table in secured),
        *program[:-1],
    ):
        con.execute(sql)
    with pytest.raises(exdbsql.IntegrityError) as raised:
        con.execute(program[-1])
    return raised.value.detail or ""


@pytest.mark.sampled
@pytest.mark.parametrize("secured", [(), ("leaf",), ("booking",)], ids=str)
@pytest.mark.parametrize("name", PROGRAMS)
def test_only_a_role_without_policies_sees_the_key(name, secured):
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        assert ("4141" in detail_of(con, PROGRAMS[name], secured)) == (not secured)

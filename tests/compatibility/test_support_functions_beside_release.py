"""From feature level 5, aggregates and operators record whether their functions are built-in ones."""

import pytest
import released

SCHEMA = """
CREATE SCHEMA s;
CREATE FUNCTION mod(int, int) RETURNS int RETURN 100;
CREATE FUNCTION s.mod(int, int) RETURNS int RETURN 200;
CREATE FUNCTION int4pl(int, int) RETURNS int RETURN 300;
CREATE AGGREGATE first(int) (sfunc = s.mod, stype = int, initcond = 17);
CREATE AGGREGATE second(int) (sfunc = int4pl, stype = int, initcond = 17);
"""
AGGREGATE = "CREATE OR REPLACE AGGREGATE a(int) (sfunc = public.mod, stype = int, initcond = 17)"
OPERATOR = "CREATE OPERATOR ### (function = mod, leftarg = int, rightarg = int)"
QUERY = "SELECT first(5), second(5), a(5), 17 ### 5"
RELEASED = (2, 300, 2, 100)
READ = "con = exdbsql.connect(sys.argv[1]); print('a' in con.session.dictionary().routines)"


def warnings_of_definitions(con):
    notices = []
    for statement in (AGGREGATE, OPERATOR):
        con.execute(statement)
        notices += con.take_notices()
    return sum("may confuse public.mod(integer, integer)" in one for one in notices)


@pytest.mark.slow
def test_only_new_definitions_change_through_an_upgrade(tmp_path):
    with released.running(tmp_path, SCHEMA, is_disk=True, commit=released.LEVEL_4_COMMIT) as cluster:
        cluster.upgrade(0)  # The release reads the schema differently, so it founds the cluster alone.
        cluster.upgrade(1)
        with cluster.connect_consistent(0) as con, cluster.connect_consistent(2) as former:
            assert warnings_of_definitions(con) == 2
            assert con.execute(QUERY).fetchone() == former.execute(QUERY).fetchone() == RELEASED
        cluster.upgrade(2)
        with cluster.connect_consistent(0) as con, cluster.connect_consistent(2) as other:
            con.execute("ALTER CLUSTER UPGRADE")
            assert other.execute(QUERY).fetchone() == RELEASED
            con.execute("DROP OPERATOR ### (int, int)")
            assert warnings_of_definitions(con) == 0
            assert other.execute(QUERY).fetchone() == (2, 300, 100, 2)
        assert released.run(READ, cluster.url(0), commit=released.LEVEL_4_COMMIT) == "True\n"

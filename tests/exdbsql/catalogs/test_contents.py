"""Each role sees the same rows as in PostgreSQL, within the transaction that creates the objects."""

import re
from pathlib import Path

import psycopg
import pytest

from exdbsql.schema.catalogs.declarations import relations_in

OBJECTS = Path(__file__).with_name("objects.sql").read_text(encoding="utf-8")
QUERIES = [
    "SELECT role_name FROM information_schema.enabled_roles",
    "TABLE information_schema.applicable_roles",
    "TABLE information_schema.administrable_role_authorizations",
    "SELECT schema_name FROM information_schema.schemata WHERE schema_name !~ 'temp'",
    "SELECT table_name, table_type FROM information_schema.tables WHERE table_name IN ('pg_class', 'pg_authid', 'views')",
    "TABLE pg_authid",
    "TABLE pg_statistic",
    """SELECT attname, null_frac, avg_width, n_distinct, most_common_vals::text, most_common_freqs FROM pg_stats
    WHERE tablename = 'item' AND attname IN ('id', 'kg', 'ratio', 'shelf')""",
    "SELECT relname FROM pg_stat_all_tables WHERE schemaname = 'shop' OR relname = 'pg_class'",
    """SELECT classid::regclass::text, refobjid::regrole::text, deptype FROM pg_shdepend
    WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database())""",
    """SELECT relname, grantor::regrole::text, grantee::regrole::text, privilege_type, is_grantable
    FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) WHERE relname IN ('item', 'shelf', 'kept')""",
    "SELECT (aclexplode(nspacl)).privilege_type FROM pg_namespace WHERE nspname = 'shop'",
    "SELECT relname FROM pg_class WHERE relacl @> makeaclitem(0, relowner, 'delete', false)",
    "SELECT relname FROM pg_class WHERE '=d/catalog_owner' = ANY (relacl)",
    "SELECT 'user catalog_team=w*r/\"catalog_owner\"'::aclitem, makeaclitem(7, 8, 'TEMP', true)",
    "SELECT 'catalog_team=q/catalog_owner'::aclitem",
    "SELECT makeaclitem(0, 10, 'all', true)",
    "SELECT * FROM aclexplode('{NULL}')",
    "SELECT '1/a'::pg_lsn + 1.5, '1/0'::pg_lsn - '0/1', pg_wal_lsn_diff('0/0', '0/F'), max('F/0'::pg_lsn) > '2/0'",
    "SELECT '0/1'::pg_lsn - 2",
    "SELECT '1/'::pg_lsn",
    "SELECT * FROM pg_timezone_abbrevs WHERE abbrev IN ('CET', 'CEST', 'PDT', 'UTC')",
]


def standard_queries():
    """For each view, the rows about the objects. Definitions of views have another layout than in PostgreSQL."""
    for name, view in relations_in("information_schema").items():
        columns = [one.name for one in view.attributes]
        if schemas := [one for one in columns if one.endswith("_schema")]:
            listed = ", ".join(columns).replace("view_definition", "view_definition IS NULL")
            yield f"SELECT {listed} FROM information_schema.{name} WHERE 'shop' IN ({', '.join(schemas)})"


def answer(con, query):
    """The SQLSTATE, or the rows without the database's name and without the OIDs in names."""
    try:
        with con.transaction():
            rows = con.execute(query).fetchall()
    except psycopg.Error as error:
        return [error.sqlstate]
    return sorted(re.sub(r"\d{5,}_\d+|_\d{5,}", "", repr(row).replace(repr(con.info.dbname), "db")) for row in rows)


@pytest.mark.sampled
@pytest.mark.parametrize(
    "role", ["owner", "reader", *(pytest.param(r, marks=pytest.mark.slow) for r in ("writer", "stranger"))]
)
def test_a_role_sees_the_rows_of_postgresql(ours, theirs, role):
    wrong = []
    with ours.transaction(force_rollback=True), theirs.transaction(force_rollback=True):
        for con in (ours, theirs):
            con.execute(f"{OBJECTS}; SET ROLE catalog_{role}")
        for query in (*QUERIES, *standard_queries()):
            own, other = answer(ours, query), answer(theirs, query)
            if own != other:
                only = [f"+ {row}" for row in own if row not in other] + [f"- {row}" for row in other if row not in own]
                wrong += [query.rpartition("FROM")[2], *only]
    assert not wrong, "\n".join(wrong)

"""pg_dump creates a stand-in for a view that needs a primary key. PostgreSQL replaces it only if the types are equal."""

import os

import psycopg
import pytest

SCRIPT = """
CREATE DOMAIN code AS varchar(5);
CREATE TABLE coded (id int PRIMARY KEY, one code, many code[], plain varchar(5));
CREATE VIEW below AS SELECT * FROM (SELECT one FROM coded) s;
CREATE VIEW grouped AS
    SELECT c.*, b.one AS other, c.one::text AS base, c.one::varchar(5) AS same, plain::code AS converted, count(*)
    FROM coded c, below b GROUP BY c.id, b.one;
"""
TYPES = """
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'public.grouped'::regclass ORDER BY attnum
"""


@pytest.mark.slow
def test_a_grouped_view_of_domains_restores_into_postgresql(run, ports):
    if not (target := os.environ.get("EXDBSQL_POSTGRESQL")):
        pytest.skip("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL database")
    server = f"host=127.0.0.1 port={ports[0]} user=exdb"
    ours = f"{server} dbname=grouping_domains"
    run("psql", "-c", "CREATE DATABASE grouping_domains", f"{server} dbname=exdb")
    run("psql", "-c", SCRIPT, ours)
    script = f"BEGIN;\n{run('pg_dump', '--no-owner', ours)}\nRESET search_path; {TYPES}; ROLLBACK;"
    restored = run("psql", "-qAt", "-v", "ON_ERROR_STOP=1", target, stdin=script)
    with psycopg.connect(ours) as connection:
        assert restored.strip().splitlines() == [name for (name,) in connection.execute(TYPES)]

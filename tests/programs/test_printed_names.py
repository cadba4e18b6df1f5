"""Printed definitions mean the same objects as the stored ones, under any search path and in either server."""

from contextlib import closing
from pathlib import Path

import pytest

import forked
from exdbsql.schema.lexer.statements import split_statements

from . import servers
from .sessions import Session

pytestmark = pytest.mark.slow
DUMPS = Path(__file__).parents[1] / "definitions" / "dumps"
SCHEMA = (DUMPS / "overloads.sql").read_text(encoding="utf-8")
PATHS = ["''", "public", "s, public", "public, s, pg_catalog"]
VIEWS = "SELECT 'public.' || viewname::text, definition FROM pg_views WHERE schemaname = 'public'"
OTHER_PRECEDENCE = (b"late_types", b"late_relations")
"""A path ranks the types and relations of pg_catalog otherwise in PostgreSQL (`Names.yields`)."""
TEXTS = [
    "SELECT pg_get_expr(conbin, conrelid), pg_get_constraintdef(oid) FROM pg_constraint WHERE conname ~ '^(early|late)'",
    "SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE pg_get_expr(adbin, adrelid) !~* 'row|point'",
    "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public'",
    "SELECT pg_get_triggerdef(oid) FROM pg_trigger",
    "SELECT pg_get_functiondef('public.early_return'::regproc)",
    """SELECT DISTINCT classid::regclass, proname FROM pg_depend JOIN pg_proc ON pg_proc.oid = refobjid
    WHERE refclassid = 'pg_proc'::regclass AND refobjid >= 16384""",
]


def contents(url):
    with closing(Session(url)) as session:
        session.require("BEGIN")
        tables = ["early", "late", "late_path_table"]
        for table in tables:
            session.require(f"INSERT INTO {table} DEFAULT VALUES")
        views = [name.decode() for name, _ in session.require(VIEWS)]
        return {name: session.require(f"TABLE {name}") for name in tables + views}


@pytest.fixture
def target(postgresql):
    """The default database has the objects too, because its stored names have no prefix."""
    with closing(servers.Target("node")) as target:
        postgresql.empty()
        target.empty()
        for url in (postgresql.url(0), target.url(0), target.nodes.url(0)):
            with closing(Session(url)) as session:
                for statement, _ in split_statements(SCHEMA):
                    session.require(statement)
        yield target


def test_definitions_keep_their_meaning_under_each_path(postgresql, target):
    with closing(Session(postgresql.url(0))) as reference, closing(Session(target.nodes.url(0))) as tested:
        for path in PATHS:
            for session in (reference, tested):
                session.require(f"SET search_path = {path}")
            for query in TEXTS:
                assert tested.require(query) == reference.require(query), path
            [(_, ddl)] = tested.require("SHOW CREATE TABLE public.late")
            tested.require(f"BEGIN; {ddl.decode().replace('TABLE late', 'TABLE s.late')}")
            rows = [tested.require(f"INSERT INTO {one}.late DEFAULT VALUES RETURNING *") for one in ("s", "public")]
            assert rows[0] == rows[1], ddl
            tested.require("ROLLBACK")
            for name, query in tested.require(VIEWS):
                expected = reference.require(f"TABLE {name.decode()}")
                assert tested.require(query.decode()) == expected, (path, query)
                if path == "''" or not name.endswith(OTHER_PRECEDENCE):
                    assert reference.require(query.decode()) == expected, (path, query)


def test_dumps_restore_the_same_rows(postgresql, target):
    expected = contents(postgresql.url(0))
    for tool in ("exdbsql", "pg_dump"):
        target.dump_and_restore(tool)
        assert contents(target.url(0)) == expected, tool
    postgresql.empty()
    done = forked.run(["psql", "-Xq", "-f", str(target.nodes.folder / "dump.sql"), postgresql.url(0)])
    assert contents(postgresql.url(0)) == expected, done.stderr


@pytest.mark.parametrize("tool", ["exdbsql", "pg_dump"])
def test_a_dump_keeps_the_operators_that_syntax_implies(postgresql, tool):
    with closing(servers.Target("node")) as target:
        results = []
        for server in (postgresql, target):
            server.empty()
            with closing(Session(server.url(0))) as session:
                for statement, _ in split_statements((DUMPS / "implied_operators.sql").read_text(encoding="utf-8")):
                    session.require(statement)
        target.dump_and_restore(tool)
        for server in (postgresql, target):
            with closing(Session(server.url(0))) as session:
                session.require("INSERT INTO t DEFAULT VALUES")
                results.append(session.require("TABLE result"))
        assert results[0] == results[1] != []

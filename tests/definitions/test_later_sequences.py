"""Unlike in PostgreSQL, a definition can name a sequence that is created later. Programs for release 0.4.0 may do so."""

from contextlib import closing

import pytest

import exdbsql

DEFAULT = "SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef"
CHECK = "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'k'"
DEFINITIONS = {
    "ALTER TABLE s.t ALTER c SET DEFAULT nextval('{}')": DEFAULT,
    "ALTER TABLE s.t ADD d bigint DEFAULT setval('{}', 1)": DEFAULT,
    "CREATE TABLE s.u (c bigint DEFAULT nextval('{}'::text))": DEFAULT,
    "CREATE TABLE s.u (c regclass DEFAULT '{}'::regclass)": DEFAULT,
    "ALTER TABLE s.t ADD CONSTRAINT k CHECK (c < currval('{}'))": CHECK,
    "CREATE VIEW s.v AS SELECT nextval('{}')": "SELECT pg_get_viewdef('s.v')",
    "CREATE FUNCTION s.f() RETURNS bigint RETURN nextval('{}')": "SELECT pg_get_functiondef('s.f'::regproc)",
}


@pytest.fixture
def connection():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        made.execute("SET exdbsql.check_new_expressions = off")  # A default needs this.
        made.execute("CREATE SCHEMA s")
        made.execute("CREATE TABLE s.t (c bigint)")
        yield made


@pytest.mark.parametrize(("path", "name"), [("''", "later"), ("''", "s.later"), ("s", "later"), ("public", "s.later")])
@pytest.mark.parametrize("definition", DEFINITIONS)
def test_an_absent_sequence_is_printed_by_its_name(connection, definition, path, name):
    connection.execute(f"SET search_path = {path}")
    connection.execute(definition.format(name))
    [(printed,)] = connection.execute(DEFINITIONS[definition]).fetchall()
    assert f"'{name}'" in printed


def test_a_default_finds_a_later_sequence(connection):
    connection.execute("ALTER TABLE s.t ALTER c SET DEFAULT nextval('s.later')")
    connection.execute("CREATE SEQUENCE s.later START 5")
    assert connection.execute("INSERT INTO s.t DEFAULT VALUES RETURNING c").fetchall() == [(5,)]

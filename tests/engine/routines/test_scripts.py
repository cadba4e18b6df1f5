"""PL/pgSQL scripts with the output of PostgreSQL 15, including notices and the fields of errors.

The lines that begin with ``-->`` are the output. ``python -m tests.engine.routines.test_scripts DSN`` records them anew.
It drops the schema public of that database.
"""

import sys
from contextlib import closing
from pathlib import Path

import pytest
import tiny_batches

import exdbsql
from exdbsql.schema.lexer.statements import split_statements

SCRIPTS = sorted(Path(__file__).with_name("scripts").glob("*.sql"))


def transcript(path, output_of):
    script = "".join(line for line in path.read_text().splitlines(keepends=True) if not line.startswith("-->"))
    parts = []
    for statement in split_statements(script):
        lines = "\n".join(output_of(statement.text)).splitlines()
        parts += [f"{statement.text};", *(f"--> {line}".rstrip() for line in lines)]
    return "\n".join([*parts, ""])


def shown_rows(rows):
    return ["|".join("" if value is None else str(value) for value in row) for row in rows]


def shown_error(state, message, detail, context):
    return [f"ERROR {state}: {message}", *filter(None, [detail, context])]


@pytest.mark.sampled
@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
@pytest.mark.parametrize("form", ["deferred", "whole", pytest.param("parts", marks=pytest.mark.slow)])
def test_output(path, form, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.routines.plpgsql.LONG_BODY", 0 if form == "deferred" else sys.maxsize)
    if form == "parts":
        tiny_batches.plan_as_large(monkeypatch.setattr)

    def output_of(statement):
        try:
            cursor = con.execute(statement)
            lines = shown_rows(cursor) if cursor.description else []
        except exdbsql.Error as error:
            lines = shown_error(error.sqlstate, error.message, error.detail, error.context)
        return [*(notice.splitlines()[0] for notice in con.take_notices()), *lines]

    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        assert transcript(path, output_of) == path.read_text()


def record(path, dsn):
    import psycopg

    def output_of(statement):
        notices.clear()
        try:
            cursor = con.execute(statement)
            lines = shown_rows(cursor) if cursor.description else []
        except psycopg.Error as error:
            lines = shown_error(
                error.sqlstate, error.diag.message_primary, error.diag.message_detail, error.diag.context
            )
        return [*notices, *lines]

    notices = []
    with psycopg.connect(dsn, autocommit=True) as con:
        con.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        con.add_notice_handler(lambda notice: notices.append(f"{notice.severity}: {notice.message_primary}"))
        path.write_text(transcript(path, output_of))


if __name__ == "__main__":
    for one in SCRIPTS:
        record(one, sys.argv[1])

"""The stored SQL cases give the same answers in a second database and in a second schema.

The reference is the schema public of the default database, which the other tests compare with PostgreSQL.
"""

import json
import re
from pathlib import Path

import pytest

import exdbsql
import postgres_answers
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.lexer.statements import split_statements

HERE = Path(__file__).parent
FILES = [
    HERE / "sql_cases.jsonl",
    *sorted(HERE.glob("transcripts/*.jsonl")),
    *sorted(HERE.glob("postgres_answers/*.txt")),
    *sorted(HERE.parent.glob("engine/routines/scripts/*.sql")),
]
MARKS = {"names_in_stored_text": (), "sql_cases": pytest.mark.slow}
SCHEMA = "publik"
"""It has the length of public, and sorts like it."""


def sessions(path):
    """The statements of each session in a file."""
    if path.suffix == ".txt":
        return [[entry.sql for entry in postgres_answers.read(path)]]
    if path.suffix == ".sql":
        return [[one.text for one in split_statements(path.read_text("utf-8"))]]
    lines = [json.loads(line) for line in path.read_text("utf-8").splitlines()]
    if isinstance(lines[0], dict):
        return [[*case["setup"], case["query"]] for case in lines]
    return [[statement for statement, _ in lines]]


def answer(con, sql):
    try:
        cursor = con.execute(sql)
        return repr(([column[:2] for column in cursor.description], cursor.fetchall())) if cursor.description else ""
    except exdbsql.Error as error:
        assert "\x01" not in error.message, sql
        return error.sqlstate


def answers(statements, place):
    with Database("first" if place == "database" else "shop", Engine(Dictionary())) as database:
        with database.connect() as con:
            con.autocommit = True
            if place == "database":
                con.execute("CREATE DATABASE shop")
            elif place == "schema":
                con.execute(f"ALTER SCHEMA public RENAME TO {SCHEMA}")
                con.execute(f'ALTER DATABASE shop SET search_path = "$user", {SCHEMA}')
                statements = [
                    re.sub(r"(?<!(?i: to ))(?<!(?i:from ))\bpublic\b|\bpublic(?=\.)", SCHEMA, sql) for sql in statements
                ]
        with database.connect("shop") as con:
            con.autocommit = True
            return [answer(con, sql).replace(SCHEMA, "public") for sql in statements]


@pytest.mark.sampled
@pytest.mark.parametrize(
    "path", [pytest.param(one, id=one.stem, marks=MARKS.get(one.stem, pytest.mark.soak)) for one in FILES]
)
def test_the_answers_do_not_depend_on_the_namespace(path):
    wrong = []
    for statements in sessions(path):
        expected = answers(statements, "default")
        for place in ("database", "schema"):
            found = zip(statements, expected, answers(statements, place), strict=True)
            wrong += [f"{place}: {sql}\n  {right}\n  {given}" for sql, right, given in found if right != given]
    assert not wrong, "\n".join(wrong[:20])

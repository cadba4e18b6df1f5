"""Indexes and DDL in a log of feature level 1 replay with the results of its release."""

import json
import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import frozen
import pytest

import exdbsql

CORRECTED = Path(__file__).parent.parent / "differential" / "postgres_answers" / "edge_values.txt"
EXTRACTED_FIELDS = [
    "SELECT extract(quarter FROM interval '-4 months'), date_part('quarter', interval '-1 month')",
    "SELECT extract(julian FROM timestamp '2024-03-10 00:00:02'), extract(julian FROM timestamp '2024-03-10')",
    "SELECT extract(julian FROM timestamptz '2024-03-10 00:00:02+05'), extract(julian FROM date '2024-03-10')",
    "SELECT date_part('julian', timestamp '2024-03-10 00:00:02'), extract(julian FROM timestamp 'infinity')",
]
NEGATED_LITERALS = [
    "SELECT -(-2147483648)",
    "SELECT - - -2147483648",
    "SELECT -(-9223372036854775808)",
    "SELECT -(-2147483647), -(2147483648) - 1, -(9223372036854775808) - 1",
    "SELECT - 2147483648 - 1",
]
MIXED_STRINGS = [
    f"SELECT x, pg_typeof(x)::text FROM ({query}) q(x)"
    for a, b in (("'a'::char(3)", "'a '::text"), ("'a '::varchar", "'b'::text"), ("'a'::char(3)", "'a'::char(2)"))
    for query in (
        f"SELECT coalesce(nullif({a}, 'a'), {b})",
        f"SELECT CASE WHEN true THEN {b} ELSE {a} END",
        f"SELECT greatest({a}, {b})",
        f"SELECT unnest(ARRAY[{a}, {b}])",
        f"VALUES ({a}), ({b})",
        f"SELECT {a} UNION ALL SELECT {b}",
    )
] + [
    "SELECT array_remove('{a,b}'::char(2)[], 'a'), array_replace('{a,b}'::char(2)[], 'a', 'c ')",
    "SELECT ARRAY['long']::varchar(3)[]",
]
PATTERNS_AND_CASE = [
    r"SELECT regexp_replace('Mrs Ames', '^(Mr|Mrs)\s*(.*)$', '\2'), regexp_match('7x', '(?:(\d)|(x))+')::text",
    r"SELECT regexp_match(repeat('ab', 900), '(a|ab)(b?)')::text, 'ı' ~* 'i', U&'\00A0' ~ '\s', 'a' ~ '(?=(a))\1'",
    """SELECT lower('É' COLLATE "C"), 'É' COLLATE "C" ILIKE 'é', 'É' COLLATE "C" ~* 'é'""",
    """SELECT DISTINCT column1 FROM (VALUES ('a')) v ORDER BY column1 COLLATE "C" """,
    "SELECT to_json(2500000::real)::text, format('%s', 2500000::real), array_to_string('{2500000}'::real[], '')",
]
UNDER_LEVEL_1 = """
from exdbsql.engine.upgrade.rules import LEVEL_1_RULES
from exdbsql.schema.versioning import overrides
from contextvars import ContextVar
overrides._active = ContextVar("overrides", default=LEVEL_1_RULES)
"""
ANSWER_QUERIES = """
import json, sys, exdbsql
con, answers = exdbsql.connect(), {}
con.autocommit = True
for query in json.load(sys.stdin):
    try:
        answers[query] = ascii(con.execute(query).fetchall())
    except exdbsql.Error:
        answers[query] = "error"
json.dump(answers, sys.stdout)
"""


def scalar_queries():
    """One query for each expression in the transcript of corrected results that a definition can contain."""
    for select_list in re.findall(r"(?m)^> SELECT (?!.* FROM [(a-z])(.*)", CORRECTED.read_text(encoding="utf-8")):
        yield from (f"SELECT ({part})::text" for part in re.split(r" AS [a-z](?:, |$)", select_list) if part)


ANSWERED = frozen.Program(
    "level-1-results",
    "0.1.1",
    ANSWER_QUERIES,
    make_input=lambda: [*scalar_queries(), *EXTRACTED_FIELDS, *NEGATED_LITERALS, *MIXED_STRINGS, *PATTERNS_AND_CASE],
)


@pytest.mark.slow
def test_the_rules_of_level_1_give_the_results_of_its_release():
    expected = json.loads(ANSWERED.output)
    assert len(expected) > 100
    command = [sys.executable, "-c", UNDER_LEVEL_1 + ANSWER_QUERIES]
    assert json.loads(subprocess.check_output(command, input=json.dumps(list(expected)), text=True)) == expected


STORED = frozen.Directory(
    "corrected-results",
    "0.1.1",
    [
        "CREATE TABLE t (id int PRIMARY KEY, c char(3), s text, span interval)",
        "INSERT INTO t VALUES (1, 'a', NULL, '-4 months'), (2, NULL, 'a ', '-3 months')",
        "CREATE UNIQUE INDEX ON t (coalesce(c, s))",
        "CREATE UNIQUE INDEX ON t (extract(quarter FROM span))",
        "ALTER TABLE t ADD CHECK (octet_length(coalesce(c, s)) < 3)",
        "ALTER TABLE t ADD g text GENERATED ALWAYS AS (coalesce(c, s)) STORED",
        "ALTER TABLE t ADD q numeric GENERATED ALWAYS AS (extract(quarter FROM span)) STORED",
        "CREATE VIEW v AS SELECT c FROM t WHERE id = 1 UNION SELECT s FROM t WHERE id = 2",
        "CREATE MATERIALIZED VIEW m AS SELECT id, coalesce(c, s) FROM t",
    ],
)


def test_rows_that_corrected_definitions_would_reject_open(tmp_path):
    with closing(exdbsql.connect(STORED.unpack(tmp_path))) as con:
        assert con.execute("SELECT g, q FROM t ORDER BY id").fetchall() == [("a", -1), ("a ", 0)]
        assert con.execute("TABLE v").fetchall() == [("a  ",)]
        for condition in ("coalesce(c, s) = 'a'", "extract(quarter FROM span) = 0"):
            assert sorted(con.execute(f"SELECT id FROM t WHERE {condition}")) == [(1,), (2,)]
        con.execute("REFRESH MATERIALIZED VIEW m")
        assert sorted(con.execute("TABLE m")) == [(1, "a"), (2, "a")]

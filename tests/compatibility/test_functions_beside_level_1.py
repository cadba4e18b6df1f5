"""Until feature level 2 is active, indexes and logged DDL have the results of the release of level 1."""

import json
import re
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import released

import exdbsql

CORRECTED = Path(__file__).parent.parent / "differential" / "postgres_answers" / "edge_values.txt"
OLD, NEW = 0, 2
UNDER_LEVEL_1 = """
from exdbsql.engine.compat.rules import LEVEL_1_RULES
from exdbsql.schema.base import overrides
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


def answers(command, queries):
    return json.loads(subprocess.check_output(command, input=json.dumps(queries), text=True))


@pytest.mark.slow
def test_the_rules_of_level_1_give_the_results_of_its_release():
    queries = list(scalar_queries())
    expected = answers(released.python(ANSWER_QUERIES, released.LEVEL_1_COMMIT), queries)
    assert len(expected) > 100
    assert answers([sys.executable, "-c", UNDER_LEVEL_1 + ANSWER_QUERIES], queries) == expected


@pytest.mark.slow
def test_all_members_reach_the_same_verdict(tmp_path):
    schema = "CREATE TABLE t (v text); CREATE UNIQUE INDEX ON t ((1)) WHERE v SIMILAR TO '\\d';"
    with (
        released.running(tmp_path, schema, upgraded={1, NEW}, commit=released.LEVEL_1_COMMIT) as cluster,
        ExitStack() as stack,
    ):
        old, new = (stack.enter_context(closing(cluster.connect_consistent(node))) for node in (OLD, NEW))
        old.execute("INSERT INTO t VALUES ('1'), ('2'), ('d')")
        with pytest.raises(exdbsql.IntegrityError, match="Until feature level 2 is active"):
            new.execute("INSERT INTO t VALUES ('d')")
        new.execute("ALTER TABLE t ADD is_digit boolean GENERATED ALWAYS AS (v SIMILAR TO '\\d') STORED")
        for connection in (old, new):
            assert sorted(connection.execute("TABLE t")) == [("1", False), ("2", False), ("d", True)]
        with pytest.raises(exdbsql.NotSupportedError, match="feature level 2"):
            new.execute("CREATE VIEW has_key AS SELECT jsonb_exists('{}', v) FROM t")
        cluster.upgrade(OLD)
        new.execute("INSERT INTO t VALUES ('d')")
        assert cluster.status(NEW)["cluster"]["feature_level"] == 2

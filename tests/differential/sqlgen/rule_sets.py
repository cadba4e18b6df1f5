"""Compares the answers with all planner rules, with some and with none, and those of EXDBSQL_POSTGRESQL if it is set."""

import os
import pkgutil
import re
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from random import Random
from unittest.mock import patch

import exdbsql
from exdbsql.engine.query import rules
from exdbsql.engine.query.rules.costing import unit_costs
from sqlgen.pairs import Disagreement
from sqlgen.planned import Planned, with_literals, with_parameters

RULE_NAMES = sorted(
    module.name.rpartition(".")[2] for module in pkgutil.walk_packages(rules.__path__, f"{rules.__name__}.")
)


def _is_ordered(sql):
    while (outer := re.sub(r"\([^()]*\)", "", sql)) != sql:
        sql = outer
    return "ORDER BY" in sql


def _answer(con, sql, *parameters):
    cursor = con.execute(sql, *parameters)
    rows = cursor.fetchall() if cursor.description else [cursor.rowcount]
    return rows if _is_ordered(sql) else sorted(rows, key=repr)


@contextmanager
def _exdbsql(disabled=(), scan_cost=1, binds=False):
    """The tables are small. A high `scan_cost` gives them the plans of large ones."""

    def run(template, values):
        rules.disabled.update(disabled)
        try:
            with patch.object(unit_costs, "ROW", unit_costs.ROW * scan_cost):
                if binds:
                    return _answer(con, with_parameters(template), values)
                return _answer(con, with_literals(template, values))
        finally:
            rules.disabled.clear()

    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        yield run


@contextmanager
def _postgresql():
    import psycopg

    schema = f"planned_{os.getpid()}"
    options = {"autocommit": True, "prepare_threshold": None, "options": f"-c search_path={schema} -c jit=off"}
    with psycopg.connect(os.environ["EXDBSQL_POSTGRESQL"], **options) as con:
        con.execute(f"CREATE SCHEMA {schema}")
        # PostgreSQL's indexes can miss a timestamp in a skipped hour when they compare it with a timestamptz.
        con.execute("SET enable_indexscan = off; SET enable_bitmapscan = off")
        try:
            yield lambda template, values: _answer(con, with_literals(template, values))
        finally:
            con.execute(f"ROLLBACK; DROP SCHEMA {schema} CASCADE")


def _compare(databases, template, values):
    sql, answers = with_literals(template, values), {}
    for name, run in databases.items():
        try:
            answers[name] = run(template, values)
        except Exception as error:
            raise Disagreement(f"{sql}\n  {name}: {error!r}") from error
    expected = answers["no rules"]
    for name, found in answers.items():
        if found != expected:
            more, fewer = list(Counter(found) - Counter(expected)), list(Counter(expected) - Counter(found))
            raise Disagreement(f"{sql}\n  {name}: unlike no rules, has {more[:3]} and lacks {fewer[:3]}")


def run_planned(seed, count):
    """Run each statement with several values, in transactions that see their own writes. Raise `Disagreement`."""
    rng = Random(f"planned {seed}")
    planned = Planned(rng)
    some = [name for name in RULE_NAMES if Random(f"{name} {seed}").random() < 0.25]
    kinds = {"PostgreSQL": _postgresql()} if os.environ.get("EXDBSQL_POSTGRESQL") else {}
    kinds |= {
        "no rules": _exdbsql(RULE_NAMES),
        "all rules": _exdbsql(binds=seed % 2 == 0),
        "all rules, costly scans": _exdbsql(scan_cost=1000, binds=seed % 2 == 1),
        f"without {' '.join(some)}": _exdbsql(some, scan_cost=30),
    }
    with ExitStack() as stack:
        databases = {name: stack.enter_context(kind) for name, kind in kinds.items()}

        def on_all(*statements):
            for run in databases.values():
                for sql in statements:
                    run(sql, [])

        on_all(*planned.schema(), "BEGIN")
        for _ in range(count):
            template = planned.statement()
            for _ in range(3):
                _compare(databases, template, planned.values(template))
            if rng.random() < 0.15:
                on_all(rng.choice(("COMMIT", "ROLLBACK", "ROLLBACK")), "BEGIN")
    return Counter()

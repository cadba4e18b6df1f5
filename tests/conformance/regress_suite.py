"""PostgreSQL's regression SQL, run statement by statement on PostgreSQL and on exdbsql.

The suite fails on an internal error, and on a different result that `regress_explained.txt` does not list.
"""

import argparse
import json
import re
import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import nullcontext
from dataclasses import asdict, replace
from enum import StrEnum
from pathlib import Path
from typing import Any

from . import servers
from .regress_pair import Answer, Pair, in_new_databases
from .regress_scripts import Statement, statements

NAME = "regress"
EXPLAINED = Path(__file__).with_name("regress_explained.txt")
SHARED_TABLES = Path(__file__).with_name("regress_tables.sql")
CORE_FILES = (
    *("aggregates", "alter_table", "arrays", "boolean", "case", "constraints", "create_table", "create_view", "date"),
    *("delete", "float4", "float8", "foreign_key", "generated", "groupingsets", "horology", "identity", "insert"),
    *("insert_conflict", "int2", "int4", "int8", "interval", "join", "json", "jsonb", "jsonb_jsonpath", "limit"),
    *("merge", "numeric", "select", "select_distinct", "select_distinct_on", "select_having", "select_implicit"),
    *("sequence", "strings", "subselect", "text", "time", "timestamp", "timestamptz", "transactions", "union"),
    *("partition_info", "partition_prune", "tablesample", "updatable_views", "update", "window", "with"),
)
TYPE_FILES = ("bit", "rangetypes", "regproc", "tsearch", "tstypes", "txid")
ROUTINE_FILES = ("create_function_sql", "create_procedure", "plpgsql", "rowsecurity", "rowtypes", "triggers")
RECORDED_ROWS = 100

OMITTED = re.compile(
    r"explain\b|copy\b(?!.*\sfrom\s+stdin)|prepare\s+transaction|\w+\s+(database|system|tablespace)\b",
    re.IGNORECASE | re.DOTALL,
)
"""Plans, and statements that reach beyond the database."""
UNREPEATABLE = re.compile(
    r"\b(random|now|clock_timestamp|pg_backend_pid|pg_relation_size|txid_\w+)\s*\(|'now'"
    r"|\b(current_time|localtime)(stamp)?\b|\b(ctid|oid|tableoid|xmin)\b",
    re.IGNORECASE,
)
"""Marks statements whose values differ between two PostgreSQL servers too."""
FINAL_ORDER_BY = re.compile(r"\border\s+by\b[^()]*$", re.IGNORECASE)


class Verdict(StrEnum):
    SAME = "same"
    BOTH_FAIL = "error in both"
    REFUSED = "refused"
    ACCEPTED = "wrongly accepted"
    EXPLAINED = "explained difference"
    DIFFERENT = "different result"
    INTERNAL = "internal error"


def difference(sql: str, expected: Answer, actual: Answer) -> str:
    """Name the first aspect in which two results differ, or return an empty string."""
    if expected.rows != actual.rows and not UNREPEATABLE.search(sql):
        if Counter(map(tuple, expected.rows)) != Counter(map(tuple, actual.rows)):
            return "rows"
        if FINAL_ORDER_BY.search(sql):
            return "order"
    if expected.tag.startswith(("INSERT", "UPDATE", "DELETE", "MERGE")) and expected.tag != actual.tag:
        return "row count"
    return "" if expected.names == actual.names else "column names"


def judge(sql: str, expected: Answer, actual: Answer) -> Verdict:
    if actual.state.startswith("XX"):
        return Verdict.INTERNAL
    if expected.state:
        return Verdict.BOTH_FAIL if actual.state else Verdict.ACCEPTED
    if actual.state:
        return Verdict.REFUSED
    return Verdict.DIFFERENT if difference(sql, expected, actual) else Verdict.SAME


def read_explained(text: str) -> dict[tuple[str, str], str]:
    """Map a file's name and a statement's digest to the cause of the difference."""
    entries = (line.split(None, 2) for line in text.splitlines() if line.strip() and not line.startswith("#"))
    return {(name, digest): cause for name, digest, cause in entries}


def create_shared_tables(pair: Pair) -> None:
    commands = [statement.sql for statement in statements(SHARED_TABLES.read_text(encoding="utf-8"))]
    commands += [
        f"CREATE INDEX {table}_{column} ON {table} ({column})"
        for table in ("onek", "onek2", "tenk1", "tenk2")
        for column in ("unique1", "unique2", "hundred")
    ]
    for sql in commands:
        for answer in pair.ask(sql):
            if answer.state:
                sys.exit(f"{sql}: {answer.message}")


def run_file(pair: Pair, path: Path) -> Iterator[tuple[Statement, Answer, Answer]]:
    create_shared_tables(pair)
    for statement in statements(path.read_text(encoding="utf-8", errors="replace")):
        if not OMITTED.match(statement.sql):
            expected, actual = pair.run(statement.sql, statement.copy_data)
            yield statement, expected, actual


def record(name: str, statement: Statement, verdict: Verdict, expected: Answer, actual: Answer) -> dict[str, Any]:
    differs = verdict in (Verdict.DIFFERENT, Verdict.EXPLAINED)
    return {
        "file": name,
        "line": statement.line,
        "digest": statement.digest,
        "verdict": verdict,
        "difference": difference(statement.sql, expected, actual) if differs else "",
        "sql": statement.sql,
        "postgresql": asdict(replace(expected, rows=expected.rows[:RECORDED_ROWS])),
        "exdbsql": asdict(replace(actual, rows=actual.rows[:RECORDED_ROWS])),
    }


def summary(tally: Mapping[Verdict, int]) -> str:
    return ", ".join(f"{tally[verdict]} {verdict}" for verdict in Verdict if tally.get(verdict))


def check(options: argparse.Namespace) -> bool:
    """Run the suite and print its report. Return whether it had no internal error and no unexplained difference."""
    if options.regress is None:
        print(f"{NAME}: SKIPPED. Set EXDBSQL_REGRESS_SQL or --regress to PostgreSQL's src/test/regress/sql.")
        return options.suite is None
    paths = {name: options.regress / f"{name}.sql" for name in options.tests or CORE_FILES + TYPE_FILES + ROUTINE_FILES}
    if missing := [path.name for path in paths.values() if not path.exists()]:
        sys.exit(f"{options.regress} has no {', '.join(missing)}")
    explained = read_explained(EXPLAINED.read_text(encoding="utf-8"))
    unused = {key for key in explained if key[0] in paths}
    options.folder.mkdir(parents=True, exist_ok=True)
    results = options.folder / f"{NAME}.jsonl"
    total: Counter[Verdict] = Counter()
    with (
        nullcontext(options.postgresql) if options.postgresql else servers.postgresql() as reference_dsn,
        servers.exdbsql(options.nodes, options.port) as actual_dsn,
        results.open("w", encoding="utf-8") as records,
    ):
        for name, path in paths.items():
            tally: Counter[Verdict] = Counter()
            with in_new_databases(reference_dsn, actual_dsn) as pair:
                for statement, expected, actual in run_file(pair, path):
                    verdict = judge(statement.sql, expected, actual)
                    if verdict is Verdict.DIFFERENT and (name, statement.digest) in explained:
                        verdict = Verdict.EXPLAINED
                        unused.discard((name, statement.digest))
                    tally[verdict] += 1
                    if verdict is not Verdict.SAME:
                        print(json.dumps(record(name, statement, verdict, expected, actual)), file=records, flush=True)
                    if verdict in (Verdict.DIFFERENT, Verdict.INTERNAL):
                        print(f"  {name} {statement.digest} line {statement.line}: {verdict}")
            print(f"{name}: {summary(tally)}", flush=True)
            total += tally
    for name, digest in sorted(unused):
        print(f"{EXPLAINED.name} lists {name} {digest}, which did not differ")
    print(f"{NAME}: {total.total()} statements: {summary(total)}\nThe differing statements are in {results}.")
    return not (total[Verdict.DIFFERENT] or total[Verdict.INTERNAL])

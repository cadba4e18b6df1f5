"""The manual lists each function that returns a constant in place of an answer."""

import ast
import inspect
import re
from contextlib import closing
from fnmatch import filter as matching
from functools import partial
from operator import attrgetter
from pathlib import Path
from textwrap import dedent

import pytest

import exdbsql
from exdbsql.engine.query.catalog.lookups import Lookups
from exdbsql.engine.query.functions.information_functions import SIGNATURES
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.extensions import system_functions as declarations
from exdbsql.extensions.system_views import VIEWS
from exdbsql.schema.catalogs.declarations import relations_in
from exdbsql.schema.extensions.manifests import manifests

MANUAL = Path(__file__).resolve().parents[3] / "docs/reference/catalogs.md"
TRUE_CONSTANTS = {"current_schema", "lo_close", "lo_truncate", "lo_truncate64", "lo_unlink", "pg_column_size"}
"""The binder replaces the first. The others report success, or the size of a type."""
INDIRECT = {"pg_is_wal_replay_paused", "pg_stat_get_recovery_prefetch"}
"""These take their constants from a function or a view."""
RARE_EVENTS = {f"pg_stat_get_{name}" for name in (
    "db_conflict_all", "db_deadlocks", "db_temp_bytes", "db_temp_files", "checkpoint_sync_time", "checkpoint_write_time",
    "backend_client_addr", "backend_client_port",
)}  # fmt: skip
"""These are measured, but may be 0 or NULL after `WORK`."""
WORK = """CREATE TABLE t (n int PRIMARY KEY, v int); VACUUM ANALYZE; INSERT INTO t VALUES (1), (2), (3); CHECKPOINT;
    BEGIN; DELETE FROM t; ROLLBACK; CREATE FUNCTION f() RETURNS int RETURN 1; SELECT f() FROM t WHERE n = 1; TABLE t"""


def is_constant(node):
    match node:
        case ast.Subscript(value=ast.Tuple(elts=[*_, last]), slice=ast.Constant() | ast.UnaryOp()):
            return is_constant(last)
        case ast.BoolOp(values=values):
            return all(map(is_constant, values))
    return isinstance(node, ast.Constant) or ast.unparse(node) in (
        "str()",
        "[]",
        "iter(())",
        "x is None",
        "x is not None",
    )


def returns_constant(function):
    """The empty string is the result of a function that has only an effect."""
    if isinstance(function, partial):
        return any(re.match(r"\s*SELECT ('|NULL|\d)", str(one)) for one in function.args[:1])
    if not inspect.isroutine(function) or not hasattr(function, "__code__") or function.__name__ == "<lambda>":
        return False
    tree = ast.parse(dedent(inspect.getsource(function)))
    results = {ast.unparse(one): one.value for one in ast.walk(tree) if isinstance(one, ast.Return) and one.value}
    return len(results) == 1 and "return ''" not in results and is_constant(*results.values())


def constant_in_source(activity):
    for entries in (REGISTRY, *map(REGISTRY.of, manifests())):
        for one in (one for overloads in entries.functions.values() for one in overloads):
            template = ast.parse(re.sub(r"\{\w+\}", "x", one.template), mode="eval").body
            if is_constant(template) or any(returns_constant(value) for _, value in one.names):
                yield one.name
    yield from (name for name in SIGNATURES if returns_constant(getattr(Lookups, name, None)))
    for signature, path in declarations.OF_SESSION.items():
        if returns_constant(attrgetter(path)(activity)):
            yield signature.partition("(")[0]
    yield from (name for name, view in VIEWS.items() if relations_in("pg_catalog")[view].empty)


def unmeasured(con):
    for (prefix, view, _), words in declarations.STATISTICS.items():
        for word in words.split():
            if not any(value for (value,) in con.execute(f"SELECT {word.rpartition('=')[2]} FROM {view}")):
                yield prefix + word.partition("=")[0]


@pytest.mark.slow
def test_the_list_is_complete(tmp_path):
    with closing(exdbsql.connect(tmp_path)) as con, closing(exdbsql.connect(tmp_path)) as reader:
        con.autocommit = True
        for statement in WORK.split(";"):
            con.execute(statement)
        reader.execute("TABLE t")
        for statement in ("UPDATE t SET v = 1", "DELETE FROM t WHERE n = 1", "BEGIN", "INSERT INTO t VALUES (4)"):
            con.execute(statement)
        found = {*unmeasured(con), *constant_in_source(con.session.block.given_values.settings.activity)}
    found = (found | INDIRECT) - TRUE_CONSTANTS - RARE_EVENTS
    section = MANUAL.read_text(encoding="utf-8").partition("## Functions with a constant result")[2].split("\n## ")[0]
    patterns = re.findall(r"`(.+?)`", " ".join(re.findall(r"(?m)^\| (.+?) \|", section)))
    assert sorted(found.difference(*(matching(found, one) for one in patterns))) == []
    assert [one for one in patterns if not matching(found, one)] == []

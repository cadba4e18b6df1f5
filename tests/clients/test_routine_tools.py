"""pg_dump and psql see the same routines and triggers in exdbsql as in a PostgreSQL server that ran the same script."""

import re
import subprocess
from pathlib import Path

import pytest
from test_catalog_tools import PSQL, comparable, database

from benchmarks.postgres_server import PostgresServer

SCRIPT = (Path(__file__).parent / "routines.sql").read_text(encoding="utf-8")
OWN = "IN ('public', 'app')"
QUERIES = [
    f"""SELECT oid::regprocedure, oid::regproc, pg_get_userbyid(proowner), prolang, procost, prorows, provariadic::regtype,
    prokind, prosecdef, proisstrict, proretset, provolatile, proparallel, pronargs, pronargdefaults, prorettype::regtype,
    proallargtypes::regtype[], proargmodes, proargnames, prosrc, proconfig, proacl, pg_function_is_visible(oid),
    pg_get_function_arg_default(oid, 2), has_function_privilege('public', oid, 'execute')
    FROM pg_proc WHERE pronamespace::regnamespace::text {OWN} ORDER BY proname, oid::regprocedure::text""",
    """SELECT tgrelid::regclass, regexp_replace(pg_get_triggerdef(oid), '_\\d+', ''), tgfoid::regproc, tgtype, tgenabled,
    tgisinternal, tgconstrrelid::regclass, tgconstrindid::regclass, tgdeferrable, tginitdeferred, tgnargs, tgattr, tgargs,
    (SELECT pg_get_constraintdef(c.oid) FROM pg_constraint c WHERE c.oid = tgconstraint) FROM pg_trigger ORDER BY 2""",
    "SELECT * FROM information_schema.triggers ORDER BY trigger_name, event_manipulation",
    "SELECT * FROM information_schema.triggered_update_columns ORDER BY 7",
    "SELECT is_trigger_updatable, is_trigger_deletable FROM information_schema.views WHERE table_name = 'titles'",
    *(
        f"""SELECT to_jsonb(v) - 'specific_name' || jsonb_build_object('of', regexp_replace(specific_name, '_\\d+$', ''))
        FROM information_schema.{view} v WHERE specific_schema {OWN} ORDER BY 1"""
        for view in ("routines", "parameters", "routine_privileges")
    ),
    """SELECT to_regproc('app.twice'), to_regproc('slug'), to_regprocedure('app.twice(int8)'), to_regproc('glue'),
    to_regprocedure('"Odd (Name)"(mood, positive, date, numeric(3, 1)[])'), has_function_privilege('slug(text,text)', 'execute')""",
]


@pytest.fixture(scope="module")
def theirs():
    server = PostgresServer()
    try:
        subprocess.run([*PSQL, server.address, "-c", "CREATE ROLE exdb SUPERUSER LOGIN"], check=True)
        yield database(f"{server.address} user=exdb", "routines", SCRIPT)
    finally:
        server.stop()


@pytest.fixture(scope="module")
def ours(ports):
    """The database on another node than the one that ran the script."""
    return database(f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb", "routines", SCRIPT) + f" port={ports[1]}"


def dumped(run, target, *options):
    """A dump in which each view has one line."""
    text = re.sub(r"CREATE VIEW [^;]*", lambda found: " ".join(found[0].split()), run("pg_dump", *options, target))
    return comparable(text)


def test_the_dumps_are_equal(run, ours, theirs):
    assert dumped(run, ours, "--clean") == dumped(run, theirs, "--clean")


@pytest.mark.parametrize(("source", "target"), [("ours", "theirs"), ("theirs", "ours")])
def test_a_dump_restores_into_the_other_server(run, request, source, target):
    source, target = map(request.getfixturevalue, (source, target))
    restored = database(target, "routines_copy", run("pg_dump", source))
    assert dumped(run, restored) == dumped(run, source)


def test_an_archive_restores_in_parallel_over_itself(run, ours, tmp_path):
    run("pg_dump", "--format=directory", "--jobs=2", f"--file={tmp_path / 'archive'}", ours)
    restored = database(ours, "routines_parallel")
    for options in ((), ("--clean",)):
        run("pg_restore", "--exit-on-error", "--jobs=2", *options, f"--dbname={restored}", tmp_path / "archive")
        assert dumped(run, restored) == dumped(run, ours)


def test_a_materialized_view_of_a_volatile_function_is_restored(run, ours, theirs, tmp_path):
    script = """CREATE FUNCTION twice(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 2 * n; END';
    CREATE MATERIALIZED VIEW doubled AS SELECT twice(4)"""
    source = database(theirs, "volatile_view", script)
    for name in ("volatile_view", "volatile_view_copy"):
        run("pg_dump", "--format=custom", f"--file={tmp_path / name}", source)
        source = database(ours, name)
        run("pg_restore", "--exit-on-error", f"--dbname={source}", tmp_path / name)
        assert run(*PSQL, source, "-Atc", "TABLE doubled").strip() == "8"


def test_data_restores_without_firing_triggers(run, ours, theirs):
    data = run("pg_dump", "--data-only", "--disable-triggers", ours)
    copies = [database(one, "routines_data", run("pg_dump", "--schema-only", ours) + data) for one in (ours, theirs)]
    assert dumped(run, copies[0]) == dumped(run, copies[1])
    assert dumped(run, copies[0], "--data-only") == dumped(run, ours, "--data-only")


@pytest.mark.parametrize(
    "command",
    [
        *("\\df", "\\df+ app.*", "\\df+ public.*", "\\dft", "\\da", "\\d item", "\\d app.log", "\\d titles", "\\d pair"),
        *("\\sf slug", "\\sf+ note", "\\sf app.twice(text)", "\\sf items"),
        *('\\sf+ "Odd (Name)"(mood, positive, date, numeric[])', "\\dL", "\\ddp", "\\dd"),
        *QUERIES,
    ],
    ids=lambda command: command[:40],
)  # fmt: skip
def test_psql_shows_what_postgresql_shows(run, ours, theirs, command):
    expected = run(*PSQL, "-A", theirs, "-c", command).replace("plpgsql|bench", "plpgsql|exdb")
    assert run(*PSQL, "-A", ours, "-c", command) == expected

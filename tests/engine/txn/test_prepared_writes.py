"""A commit of spilled writes reads its rows before it takes the commit lock, and still notices later changes."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext

import pytest
from tiny_batches import stage_above

import exdbsql
from exdbsql.engine.bulk import preparation
from exdbsql.engine.bulk.costs import spill_for_commit
from exdbsql.engine.ddl import ddl_commits
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.disk.rocks import Rocks
from exdbsql.engine.mvcc import staged_batch
from exdbsql.engine.mvcc.builds.table_build import Conversion
from exdbsql.engine.mvcc.memory import staged_rows
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.integrity.foreign_keys import Reference
from tests.executed_lines import counting_lines

pytestmark = pytest.mark.rocksdb

SCHEMA = """
    CREATE TABLE p (id int PRIMARY KEY, name text UNIQUE, n int);
    CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p, r int4range, EXCLUDE USING gist (r WITH &&));
    CREATE INDEX ON p ((n + 1)) WHERE n > 5;
    INSERT INTO p SELECT g, g::text, g FROM generate_series(1, 120) g;
    INSERT INTO c VALUES (0, 1)
"""
RENAME = "UPDATE p SET name = 'n' || name, n = n % 50 WHERE id <= 100"
PURGE = "DELETE FROM p WHERE id > 20"
LOAD = "INSERT INTO c SELECT g, g, int4range(g, g + 1) FROM generate_series(1, 100) g"
DEFERRED = (
    "CREATE TABLE d AS SELECT 2 AS p; ALTER TABLE d ADD CONSTRAINT k FOREIGN KEY (p) REFERENCES p INITIALLY DEFERRED"
)


def run(con, script):
    for text in filter(None, script.split(";")):
        con.execute(text)


on_disk = pytest.mark.parametrize("sessions", ["disk"], indirect=True)
in_memory = pytest.mark.parametrize("sessions", ["memory", "rebuilt", "no files"], indirect=True)


@pytest.fixture(params=["disk", "memory", "rebuilt", "no files"])
def sessions(request, tmp_path, monkeypatch):
    """The tables are on disk, or in memory with indexes that a commit changes in place or builds anew."""
    small = settings.StorageSettings("disk", spill=4000)
    resident = settings.StorageSettings("memory" if request.param == "no files" else "auto")
    monkeypatch.setattr(settings, "DEFAULT", small if request.param == "disk" else resident)
    for module in ("txn.large.spilling", "placement.placement"):  # Its sample would count as a pass.
        monkeypatch.setattr(f"exdbsql.engine.{module}.added_bytes", lambda *_: 0)
    if request.param == "rebuilt":
        monkeypatch.setattr(staged_rows, "MOST_IN_PLACE", 0)
    if request.param != "disk":
        monkeypatch.setattr(KeySpace.batches, "__defaults__", (b"", None, 7))
    monkeypatch.setattr(staged_batch, "FEW_ROWS", 0)
    stage_above(monkeypatch, 50 if request.param == "disk" else 10)
    with closing(exdbsql.connect(tmp_path / "db")) as con, closing(exdbsql.connect(tmp_path / "db")) as other:
        con.autocommit = other.autocommit = True
        (engine := con.session.engine).is_debug = False
        run(con, SCHEMA)
        yield con, other
        for store in engine.tables.values():
            store.check()


@pytest.fixture
def commit(sessions, monkeypatch):
    """Commit a script, and another one after its preparation. Return the number of passes over key spaces that follow."""
    (con, other), passes, prepare_bulk, batches = sessions, [], preparation.prepare_on_origin, KeySpace.batches

    def commit(script, meanwhile=""):
        def interleaved(*arguments):
            prepare_bulk(*arguments)
            run(other, meanwhile)
            passes.append(0)
            monkeypatch.setattr(KeySpace, "batches", lambda *a, **k: (passes.append(1) or b for b in batches(*a, **k)))

        monkeypatch.setattr(preparation, "prepare_on_origin", interleaved)
        run(con, f"BEGIN ISOLATION LEVEL REPEATABLE READ; {script}; COMMIT")
        assert passes, "nothing was prepared"
        return sum(passes)

    return commit


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("script", "meanwhile"),
    [
        (RENAME, "INSERT INTO p VALUES (0, 'new', 7); INSERT INTO c VALUES (1, 5); DELETE FROM p WHERE id = 110"),
        (PURGE, "INSERT INTO c VALUES (1, 5); UPDATE p SET name = 'x' WHERE id = 2"),
        (LOAD, "UPDATE p SET n = 0 WHERE id = 5; INSERT INTO c VALUES (-1, 1, '[-5,0)')"),
        (f"{LOAD}; CREATE INDEX ON c (p)", "DELETE FROM p WHERE id = 110"),
        (f"{RENAME}; {LOAD}", ""),
        (f"{LOAD}; ALTER TABLE c ADD m int", ""),
        ("ALTER TABLE p ADD m int; UPDATE p SET m = n; DELETE FROM p WHERE id % 3 = 0", ""),
        ("ALTER TABLE p ADD m int; UPDATE p SET m = n WHERE id > 9; CREATE UNIQUE INDEX ON p (m)", ""),
        (f"ALTER TABLE p ALTER n TYPE float; {PURGE}", "INSERT INTO c VALUES (1, 5)"),
        (f"ALTER TABLE p ADD m int; {PURGE}", "INSERT INTO c VALUES (1, 5)"),
        ("CREATE TABLE d AS SELECT * FROM p; CREATE INDEX ON d (lower(name))", ""),
    ],
)
def test_the_commit_makes_no_pass_over_its_rows(commit, script, meanwhile):
    assert commit(script, meanwhile) == 0


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("script", "meanwhile", "sqlstate"),
    [
        (RENAME, "UPDATE p SET n = 0 WHERE id = 5", "40001"),
        (RENAME, "INSERT INTO p VALUES (0, 'n7', 7)", "23505"),
        (RENAME, "CREATE UNIQUE INDEX ON p (n)", "23505"),
        (RENAME, "CREATE INDEX ON p (n)", None),
        (RENAME, "DROP INDEX p_expr_idx", None),
        (PURGE, "INSERT INTO c VALUES (1, 50)", "23503"),
        (f"ALTER TABLE p ALTER n TYPE float; {PURGE}", "INSERT INTO c VALUES (1, 50)", "23503"),
        (LOAD, "DELETE FROM p WHERE id = 50", "23503"),
        (f"{LOAD}; CREATE INDEX ON c (p)", "DELETE FROM p WHERE id = 50", "23503"),
        (LOAD, "INSERT INTO c VALUES (-1, 1, '[5,7)')", "23P01"),
        (LOAD, "DELETE FROM c", None),
        (f"{RENAME}; {LOAD}", "DELETE FROM c", None),
        (f"{RENAME}; {LOAD}", "CREATE INDEX ON p (n)", None),
    ],
)
def test_changes_after_the_preparation_count(commit, script, meanwhile, sqlstate):
    with pytest.raises(exdbsql.Error) if sqlstate else nullcontext() as raised:
        commit(script, meanwhile)
    assert (raised and raised.value.sqlstate) == sqlstate


def after_first_call(monkeypatch, owner, name, action):
    original, pending = getattr(owner, name), [action]

    def observed(*arguments):
        result = original(*arguments)
        if pending:
            pending.pop()()
        return result

    monkeypatch.setattr(owner, name, observed)


@pytest.mark.sampled
@pytest.mark.parametrize("change", ["DELETE FROM p WHERE id = 110", "DELETE FROM c", "CREATE INDEX ON c (p)"])
def test_an_outdated_preparation_is_made_again(sessions, commit, monkeypatch, change):
    after_first_call(monkeypatch, preparation, "prevalidate", lambda: run(sessions[1], change))
    assert commit(LOAD) == 0


@pytest.mark.sampled
@on_disk
@pytest.mark.parametrize("change", ["CREATE TABLE z (n int)", "CREATE UNIQUE INDEX ON p (n)", "DELETE FROM c"])
@pytest.mark.parametrize("step", ["alter_tables", "prevalidate"])
def test_the_preparation_of_ddl_follows_other_commits(sessions, commit, monkeypatch, change, step):
    after_first_call(monkeypatch, preparation, step, lambda: run(sessions[1], change))
    assert commit(f"{LOAD}; ALTER TABLE c ADD m int") == 0


@on_disk
@pytest.mark.parametrize(
    ("kind", "key", "ddl"), [("", "real", ""), ("DISTRIBUTED", "int", ""), ("", "int", "CREATE INDEX ON d (q)")]
)
def test_children_that_no_snapshot_finds_by_index_are_scanned_ahead(sessions, commit, monkeypatch, kind, key, ddl):
    run(sessions[0], f"CREATE {kind} TABLE q (id {key} PRIMARY KEY); INSERT INTO q VALUES (1), (2)")
    run(sessions[0], f"CREATE {kind} TABLE d (id int PRIMARY KEY, q int REFERENCES q ON DELETE CASCADE)")
    run(sessions[0], "INSERT INTO d SELECT generate_series(1, 200), 2")
    after_first_call(monkeypatch, preparation, "stage", lambda: run(sessions[1], "INSERT INTO d VALUES (0, 1)"))
    monkeypatch.delattr(Reference, "newest_children")
    commit(f"DELETE FROM q WHERE id = 2;{ddl}")
    assert sessions[1].execute("TABLE d").fetchall() == [(0, 1)]


@on_disk
@pytest.mark.parametrize("change", ["INSERT INTO d SELECT generate_series(1, 121)", "DELETE FROM p WHERE id > 1"])
def test_a_commit_that_breaks_a_key_without_an_index_makes_no_pass(sessions, monkeypatch, change):
    run(sessions[0], f"{DEFERRED}; BEGIN; {change}")
    with monkeypatch.context() as patch, pytest.raises(exdbsql.IntegrityError, match='"k"'):
        after_first_call(patch, preparation, "prepare_on_origin", lambda: patch.delattr(KeySpace, "batches"))
        sessions[0].execute("COMMIT")


def test_a_parent_that_exists_only_during_the_check_is_missed(sessions, commit, monkeypatch):
    other, delete = sessions[1], "DELETE FROM p WHERE id = 50"

    def before_check():
        run(other, delete)
        after_first_call(monkeypatch, SpilledWrites, "batches", lambda: run(other, "INSERT INTO p VALUES (50)"))

    after_first_call(monkeypatch, preparation, "stage", before_check)
    with pytest.raises(exdbsql.IntegrityError, match="c_p_fkey"):
        commit(LOAD, delete)


@pytest.mark.sampled
@pytest.mark.parametrize("ingests", [True, False])
def test_old_and_new_readers(sessions, commit, monkeypatch, ingests):
    query = "SELECT count(*), sum(n), (SELECT count(*) FROM p WHERE name > 'n') FROM p"
    con, reader = sessions
    run(reader, f"BEGIN ISOLATION LEVEL REPEATABLE READ; {query}")
    if not ingests:
        monkeypatch.setattr(Rocks, "ingest", lambda *_: False)
    commit(f"{RENAME}; DELETE FROM p WHERE id > 50")
    assert reader.execute(query).fetchone() == (120, 7260, 0)
    assert con.execute(query).fetchone() == (50, 1225, 50)
    assert not list(con.session.engine.disk.files.glob("staged-*"))


@on_disk
def test_progress_and_cancellation(sessions, commit, monkeypatch):
    (con, other), phases, add = sessions, [], staged_batch.SortedFiles.add

    def cancelling(*arguments):
        add(*arguments)
        query = "SELECT phase, rows_total, pg_cancel_backend(pid) FROM exdb_ddl_progress()"
        with ThreadPoolExecutor() as threads:
            phases.extend(threads.submit(other.execute, query).result())

    monkeypatch.setattr(staged_batch.SortedFiles, "add", cancelling)
    with pytest.raises(exdbsql.Error) as raised:
        commit(PURGE)
    assert (raised.value.sqlstate, phases[0]) == ("57014", ("staging rows", 100, True))
    assert con.execute("SELECT count(*) FROM p").fetchone() == (120,)


@pytest.mark.sampled
@in_memory
@pytest.mark.parametrize(
    "index", ["(n, name)", "(lower(name)) WHERE n > 9", "USING gin ((ARRAY[n]))", "(name)", "(nullif(n, 7) DESC)"]
)
def test_staged_entries_follow_other_commits(sessions, commit, index):
    run(sessions[0], f"CREATE INDEX ON p {index}")
    others = (
        "UPDATE p SET n = 7, name = 'x' WHERE id = 101; DELETE FROM p WHERE id = 102; INSERT INTO p VALUES (0, 'y', 7)"
    )
    assert commit(f"{RENAME}; DELETE FROM p WHERE id BETWEEN 50 AND 100", others) == 0
    assert sessions[1].execute("SELECT id FROM p WHERE ARRAY[n] @> '{7}' ORDER BY 1").fetchall() == [(0,), (7,), (101,)]


@pytest.mark.sampled
@in_memory
@pytest.mark.parametrize(
    ("owner", "step"),
    [(MemoryStore, "_lengthen_chains"), (Index, "note_all_gone"), (MemoryStore, "note_growth")],
)
def test_an_interrupted_commit_in_memory_is_completed(sessions, commit, monkeypatch, owner, step):
    def interrupt():
        raise KeyboardInterrupt

    (con, reader), query = sessions, "SELECT count(*), (SELECT id FROM p WHERE name = '7') FROM p"
    run(reader, f"BEGIN ISOLATION LEVEL REPEATABLE READ; {query}")
    after_first_call(monkeypatch, owner, step, interrupt)
    with pytest.raises(KeyboardInterrupt):
        commit(f"{RENAME}; {PURGE}")
    assert [one.execute(query).fetchone() for one in (con, reader)] == [(20, None), (120, 7)]


@pytest.mark.parametrize("sessions", ["memory"], indirect=True)
@pytest.mark.parametrize(("kind", "is_staged"), [("LOCAL", False), ("DISTRIBUTED", True)])
def test_dots_count_towards_staging(sessions, kind, is_staged):
    con = sessions[0]
    run(con, f"CREATE {kind} TABLE t (id int PRIMARY KEY); BEGIN; INSERT INTO t SELECT generate_series(1, 30)")
    spill_for_commit(transaction := con.session.block.transaction)
    assert transaction.has_spilled == is_staged


@on_disk
@pytest.mark.parametrize("is_early", [True, False])
def test_a_build_gets_the_replaced_rows(sessions, commit, monkeypatch, is_early):
    """If the build begins before the staging, the commit reads no row for it."""
    table, journals, stage = sessions[0].session.engine.table("p"), [], preparation.stage
    before = dict(table.rows_at())

    def beside_a_build(*arguments):
        if not is_early:
            yield from stage(*arguments)
        journals.append(table.new_journal())
        if is_early:
            sessions[1].execute("UPDATE p SET n = 0 WHERE id = 110")
            yield from stage(*arguments)

    monkeypatch.setattr(preparation, "stage", beside_a_build)
    passes = commit(f"{RENAME}; DELETE FROM p WHERE id = 120; INSERT INTO p VALUES (0)")
    assert journals[0].take() == {key: before.get(key) for key in (*range(101), 120, *[110] * is_early)}
    assert (passes == 0) == is_early


@on_disk
def test_a_later_pass_reads_the_rows_of_its_beginning_in_its_steps(sessions):
    table, seen = sessions[0].session.engine.table("p"), {}
    conversion = Conversion(lambda rows: seen.update(rows) or rows, True, KeyError)
    (build := table.storage.build_rows(table, conversion)).begin_pass()
    sum(build.steps)
    sessions[1].execute("UPDATE p SET n = -n")
    expected = dict(table.rows_at())
    with counting_lines() as lines:
        build.begin_pass()
    assert lines.total() < 2 * len(expected)
    sessions[1].execute("UPDATE p SET n = 0 WHERE id = 110")
    sum(build.steps)
    assert seen == expected


def test_the_only_session_stages_nothing_for_a_table_in_memory(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings())
    stage_above(monkeypatch, 0)
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        run(con, f"{SCHEMA}; {RENAME}; COMMIT")
        assert not con.session.engine.disk.is_open


@pytest.mark.parametrize("ddl", ["", "ALTER TABLE t ADD n int;"])
@pytest.mark.parametrize("length", ["3000", "id / 100 * 1000"])
def test_a_table_moves_before_longer_rows_exceed_the_budget(tmp_path, monkeypatch, ddl, length):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(budget=500_000, spill=20_000))
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        run(con, "CREATE TABLE t (id int PRIMARY KEY, s text); INSERT INTO t SELECT generate_series(1, 500); COMMIT")
        monkeypatch.delattr(staged_batch, "apply_in_memory")
        run(con, f"{ddl} UPDATE t SET s = repeat('x', {length}); COMMIT")
        assert con.session.engine.table("t").is_on_disk


@in_memory
def test_a_dropped_index_that_a_plan_holds_refuses_no_row(sessions, commit):
    con = sessions[0]
    body = "BEGIN IF $1 < 0 THEN RAISE 'negative'; END IF; RETURN $1; END"
    con.execute(f"CREATE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $${body}$$")
    con.execute("CREATE INDEX gone ON p (f(n))")
    held = con.session.engine.table("p").indexes["gone"]
    con.execute("DROP INDEX gone")
    assert held in con.session.engine.table("p").secondary_indexes()
    commit("UPDATE p SET n = -1")
    assert con.execute("SELECT sum(n) FROM p").fetchone() == (-120,)


@pytest.mark.sampled
@pytest.mark.parametrize("index", ["", "CREATE INDEX ON d (p)", "CREATE INDEX ON d (p, id)"])
@pytest.mark.parametrize(("parent", "sqlstate"), [(3, None), (2, "40001")])
@pytest.mark.parametrize("is_early", [True, False])
def test_the_children_of_a_cascade_are_listed_ahead(sessions, commit, monkeypatch, index, parent, sqlstate, is_early):
    (con, other), listed, children = sessions, [], Reference.newest_children
    run(con, f"CREATE TABLE d (id int PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE);{index}")
    run(con, "INSERT INTO d SELECT generate_series(1, 200), 2")
    monkeypatch.setattr(Reference, "newest_children", lambda *a: listed.extend(found := children(*a)) or found)
    insert = f"INSERT INTO d VALUES (0, {parent}), (-1, NULL)"
    if is_early:
        after_first_call(monkeypatch, preparation, "stage", lambda: run(other, insert))
    with pytest.raises(exdbsql.Error) if sqlstate else nullcontext() as raised:
        commit("DELETE FROM p WHERE id = 2", "" if is_early else insert)
    assert (raised and raised.value.sqlstate) == sqlstate
    assert sqlstate or not listed


@pytest.mark.sampled
@pytest.mark.parametrize(("parents", "children"), [("id = 50", 200), ("id > 20", 1)])
def test_a_new_index_of_the_same_commit_hides_no_child(sessions, commit, monkeypatch, parents, children):
    con, other = sessions
    run(con, "CREATE TABLE d (id int PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE)")
    run(con, f"INSERT INTO d SELECT generate_series(1, {children}), 50")
    insert = "INSERT INTO d VALUES (0, 50)"
    after_first_call(monkeypatch, preparation, "stage", lambda: run(other, insert))
    with pytest.raises(exdbsql.Error) as raised:
        commit(f"CREATE INDEX ON d (p); DELETE FROM p WHERE {parents}")
    assert raised.value.sqlstate == "40001"


@pytest.mark.sampled
@pytest.mark.parametrize(
    "ddl", ["CREATE UNIQUE INDEX ON p (n)", "ALTER TABLE p ADD m int", "ALTER TABLE p ALTER n TYPE numeric"]
)
@pytest.mark.parametrize("change", ["UPDATE p SET n = -1 WHERE id = 60", "DELETE FROM p WHERE id = 60"])
def test_a_commit_that_copies_its_table_loses_no_update(sessions, ddl, change):
    con, other = sessions
    run(con, f"BEGIN ISOLATION LEVEL REPEATABLE READ; UPDATE p SET n = n + 1; {ddl}")
    other.execute(change)
    with pytest.raises(exdbsql.ConflictError):
        con.execute("COMMIT")


@pytest.mark.sampled
@pytest.mark.parametrize("removal", ["DROP TABLE d", "ALTER TABLE d RENAME TO e"])
def test_a_prevalidation_does_not_pass_to_another_table_of_the_same_name(sessions, commit, monkeypatch, removal):
    other, create = sessions[1], "CREATE TABLE d (p int CONSTRAINT k REFERENCES p)"
    run(other, create)
    after_first_call(
        monkeypatch, preparation, "stage", lambda: run(other, f"{removal}; {create}; INSERT INTO d VALUES (50)")
    )
    with pytest.raises(exdbsql.IntegrityError, match='"k"'):
        commit(PURGE)


def test_a_deferred_key_of_a_temporary_table_is_checked(sessions, commit):
    run(sessions[0], "CREATE TEMP TABLE t (u int UNIQUE INITIALLY DEFERRED); UPDATE p SET n = 0 WHERE id = 1")
    with pytest.raises(exdbsql.IntegrityError):
        commit("INSERT INTO t SELECT generate_series(1, 200) / 2")


@pytest.mark.sampled
@pytest.mark.parametrize(
    "change",
    [
        "INSERT INTO d VALUES (-1)",
        "INSERT INTO d SELECT -generate_series(1, 200)",
        "DELETE FROM p WHERE id = 2; ALTER TABLE p ADD m int",
        "DELETE FROM p WHERE id = 2; CREATE TABLE e (n int)",
        "INSERT INTO d VALUES (-1); CREATE TABLE e (n int)",
    ],
)
@pytest.mark.parametrize("validity", ["", "NOT VALID"])
@on_disk
def test_a_deferred_check_outlives_the_timing_of_its_constraint(sessions, change, validity):
    con, other = sessions
    run(con, f"{DEFERRED} {validity}")
    run(con, f"BEGIN; {change}")
    other.execute("ALTER TABLE d ALTER CONSTRAINT k NOT DEFERRABLE")
    with pytest.raises(exdbsql.ConflictError if validity and "CREATE TABLE" in change else exdbsql.IntegrityError):
        con.execute("COMMIT")


@on_disk
@pytest.mark.parametrize("validity", ["", "NOT VALID"])
def test_a_deferred_key_that_becomes_immediate_during_the_commit_is_checked(sessions, monkeypatch, validity):
    (con, other), check = sessions, ddl_commits._check_deferred

    def retimed(*arguments):
        monkeypatch.setattr(ddl_commits, "_check_deferred", check)
        check(*arguments)
        other.execute("ALTER TABLE d ALTER CONSTRAINT k NOT DEFERRABLE")

    ddl = "CREATE TABLE e (n int)" if validity else "ALTER TABLE p ADD m int"
    run(con, f"{DEFERRED} {validity}; BEGIN; DELETE FROM p WHERE id = 2; {ddl}")
    monkeypatch.setattr(ddl_commits, "_check_deferred", retimed)
    with pytest.raises(exdbsql.ConflictError if validity else exdbsql.IntegrityError):
        con.execute("COMMIT")


@on_disk
def test_a_deferred_key_to_an_altered_table_ignores_children_that_others_have_deleted(sessions):
    con, other = sessions
    run(con, f"{DEFERRED}; BEGIN; ALTER TABLE p ADD m int; DELETE FROM p WHERE id = 2")
    other.execute("DELETE FROM d")
    con.execute("COMMIT")
    assert other.execute("SELECT count(*) FROM p").fetchone() == (119,)


@on_disk
def test_unrelated_ddl_causes_no_check_of_earlier_orphans(sessions):
    con, other = sessions
    run(
        con,
        f"{DEFERRED}; CREATE TABLE o AS SELECT -1 AS p, 0 AS n; ALTER TABLE o ADD FOREIGN KEY (p) REFERENCES p NOT VALID",
    )
    run(con, "BEGIN; UPDATE o SET n = 1; ALTER TABLE o ALTER n TYPE text")
    other.execute("CREATE TABLE unrelated (n int)")
    con.execute("COMMIT")
    assert other.execute("TABLE o").fetchall() == [(-1, "1")]


@pytest.mark.sampled
@in_memory
@pytest.mark.parametrize("meanwhile", ["", "COMMIT; UPDATE p SET n = 0 WHERE id = 120"])
def test_keys_with_different_chains_keep_their_versions(sessions, commit, meanwhile):
    """Each snapshot keeps its rows, also if the oldest one ends between the staging and the commit."""
    (con, oldest), seen = sessions, {}
    engine = con.session.engine
    run(oldest, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM p")
    for condition in ("id % 2 = 0", "id % 3 = 0", "id = 7", "id > 90"):
        con.execute(f"UPDATE p SET n = n + 1 WHERE {condition}")
        seen[engine.begin()] = engine.table("p").rows_at()
    commit(RENAME, meanwhile)
    for reader, rows in seen.items():
        assert engine.table("p").rows_at(reader.snapshot) == rows
        reader.end()


@in_memory
def test_the_history_before_a_truncation_outlasts_a_staged_batch(sessions, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.ddl.truncation.FEW_ROWS", 0)
    con, other = sessions
    engine, rows = con.session.engine, con.session.engine.table("p").rows_at()
    reader = engine.begin()
    other.execute("TRUNCATE p, c")
    store, prepare, served = engine.table("p"), staged_rows.StagedRows.prepare, []

    def prepare_and_read(*arguments):
        yield from prepare(*arguments)
        served.append(store.storage.serves(reader.snapshot, engine.commit_lock))

    monkeypatch.setattr(staged_rows.StagedRows, "prepare", prepare_and_read)
    run(con, "BEGIN; INSERT INTO p SELECT g FROM generate_series(-50, 50) g; COMMIT")
    assert store.storage.serves(reader.snapshot, engine.commit_lock)
    assert store.rows_at(reader.snapshot) == rows
    assert served == [False], "the journal of a batch counts as that of a build, which may have read the chains"
    reader.end()


@pytest.mark.sampled
@in_memory
@pytest.mark.parametrize("is_followed", [False, True])
def test_a_first_load_replaces_the_empty_dict_unless_a_build_follows_it(sessions, commit, is_followed):
    con, reader = sessions
    table = con.session.engine.table("c")
    run(reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM c")
    con.execute("DELETE FROM c")
    empty, journal = table.followed(), is_followed and table.new_journal()
    assert commit(LOAD) == 0
    assert (table.followed() is empty) == is_followed
    assert not journal or len(journal.former) == 100
    run(con, "DELETE FROM c WHERE id = 7; INSERT INTO c VALUES (0, 2)")
    assert con.execute("SELECT count(*), sum(p) FROM c").fetchone() == (100, 5045)
    assert reader.execute("SELECT id, p FROM c").fetchall() == [(0, 1)]


@in_memory
def test_a_first_load_keeps_the_old_versions_of_an_emptied_table(sessions, commit):
    con, reader = sessions
    run(reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM p")
    con.execute("DELETE FROM c")
    assert commit(f"{LOAD}; CREATE INDEX ON c (p)") == 0
    assert con.execute("SELECT count(*) FROM c").fetchone() == (100,)
    assert reader.execute("SELECT id, p FROM c").fetchall() == [(0, 1)]


@pytest.mark.parametrize("sessions", ["memory"], indirect=True)
def test_a_first_load_that_is_interrupted_after_replacing_the_dict_is_completed(sessions, commit, monkeypatch):
    def replace_only(store, rows, size):
        store._rows = rows
        raise KeyboardInterrupt

    con = sessions[0]
    con.execute("DELETE FROM c")
    monkeypatch.setattr(MemoryStore, "_adopt_rows", replace_only)
    with pytest.raises(KeyboardInterrupt):
        commit(LOAD)
    assert con.execute("SELECT p FROM c WHERE id = 7").fetchall() == [(7,)]
    with pytest.raises(exdbsql.IntegrityError, match="c_pkey"):
        con.execute("INSERT INTO c VALUES (7, 1)")

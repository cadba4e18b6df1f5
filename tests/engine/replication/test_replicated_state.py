"""The replicated state on its way to another node: whole, bounded, atomic, and undisturbed by later commits."""

from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log.features import EntryRules
from exdbsql.engine.mvcc.memory import table_scans
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet
from exdbsql.schema.errors import ConflictError, ProtocolError
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.column_decoding import unpack_chunk
from logged_ddl import apply_ddl
from tests.row_writes import writing

DDL = """
create table t (id integer primary key, code integer unique, note text);
create index t_note on t (note);
create table keyless (v text);
create table pairs (a integer, b integer, primary key (a, b));
create local table here (id integer primary key);
create distributed table spread (id integer primary key);
"""
Make = Callable[..., Database]


def entry(db: Database, position: int, rows: dict[Any, Any], table: str = "t", snapshot: int | None = None) -> Any:
    store = db.tables[table]
    writes = TableWrites(store.definition.id, store.shape, rows)
    return db.apply_write_set(position, 7, WriteSet(position - 1 if snapshot is None else snapshot, (writes,)), None)


def all_rows(db: Database) -> dict[str, list[Any]]:
    txn = db.begin()
    state = {name: sorted(txn.items(store)) for name, store in db.tables.items()}
    txn.end()
    return state


@pytest.fixture
def source(make_database: Make) -> Database:
    db = make_database(DDL)
    entry(db, 1, {n: (n, n, f"note {n % 3}") for n in range(50)})
    entry(db, 2, {1 << 52: ("a",), 2 << 52: ("b",)}, "keyless")
    entry(db, 3, {(1, 2): (1, 2)}, "pairs")
    entry(db, 9, {3: (3, None, "changed"), 4: None})
    return db


def test_an_empty_node_gets_everything(source: Database, make_database: Make) -> None:
    target = make_database(DDL)
    target.import_replicated(source.export_replicated(max_rows=7))
    assert all_rows(target) == all_rows(source)
    assert target.applied_position == 9
    assert target.dictionary == source.dictionary
    target.tables["t"].check()


def test_chunks_are_bounded(source: Database) -> None:
    chunks = list(source.export_replicated(max_rows=7, max_bytes=60))
    row_chunks = [unpack(chunk) for chunk in chunks if unpack(chunk)[0] == "rows"]
    assert sum(len(chunk[3]) for chunk in row_chunks) == 52
    assert all(len(pack(chunk)) <= 60 or len(chunk[3]) == 1 for chunk in row_chunks)
    memory = [chunk for chunk in map(unpack, chunks) if chunk[0] == "memory"]
    assert all(len(pack(chunk)) <= 60 or sum(len(entry[3]) for entry in chunk[1]) == 1 for chunk in memory)
    assert sum(len(entry[3]) for chunk in memory for entry in chunk[1]) >= 52
    assert len(source.snapshots) == 0


def test_a_chunk_has_few_entries_of_certification(source: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    def memory():
        return [chunk[1] for chunk in map(unpack, source.export_replicated()) if chunk[0] == "memory"]

    (entries,) = memory()
    monkeypatch.setattr("exdbsql.engine.replication.replicated_state._ENTRIES_PER_CHUNK", 1)
    assert len(entries) > 1 and memory() == [[one] for one in entries]


def test_no_table_is_copied_in_one_step(source, make_database, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(MemoryRows, "rows_at", lambda *_: pytest.fail("a table was copied"))
        chunks = list(source.export_replicated())
    target = make_database(DDL)
    target.import_replicated(chunks)
    assert all_rows(target) == all_rows(source)


@pytest.mark.parametrize("listed_rows", [0, table_scans.LISTED_ROWS])
def test_later_commits_do_not_disturb_it(source, make_database, monkeypatch, listed_rows):
    monkeypatch.setattr(table_scans, "LISTED_ROWS", listed_rows)
    before = all_rows(source)
    chunks = source.export_replicated(max_rows=5)
    received = [next(chunks), next(chunks)]
    for position in range(10, 30):
        entry(source, position, {position: (position, 1000 + position, "later"), position + 20: None})
    apply_ddl(source, 30, "drop table pairs")
    target = make_database(DDL)
    target.import_replicated([*received, *chunks])
    assert all_rows(target) == before
    assert target.applied_position == 9
    for position in range(10, 30):
        entry(target, position, {position: (position, 1000 + position, "later"), position + 20: None})
    apply_ddl(target, 30, "drop table pairs")
    assert all_rows(target) == all_rows(source)
    assert not source.tables["t"].storage._chains


@pytest.mark.parametrize("by_column", [False, True])
@pytest.mark.parametrize("sorted_changes", [0, table_scans.SORTED_CHANGES])
def test_later_inserts_are_skipped_in_many_steps(source, make_database, monkeypatch, by_column, sorted_changes):
    monkeypatch.setattr(table_scans, "LISTED_ROWS", 0)
    monkeypatch.setattr(table_scans, "SORTED_CHANGES", sorted_changes)
    entry(source, 10, {n: (n, n, "before") for n in range(100, 2000)})
    before, chunks = all_rows(source), source.export_replicated(max_rows=500, by_column=by_column)
    received = [next(chunks), next(chunks)]
    entry(source, 11, {n: (n, n, "later") for n in range(2000, 12_000)})
    received += chunks
    assert sum(unpack_chunk(chunk)[0] == "rows" for chunk in received) > 12_000 // 500
    target = make_database(DDL)
    target.import_replicated(received)
    assert all_rows(target) == before


def test_the_joined_node_reaches_the_same_verdicts(source: Database, make_database: Make) -> None:
    target = make_database(DDL)
    target.import_replicated(source.export_replicated(max_rows=3))
    assert target.tables["t"].touched == source.tables["t"].touched
    verdicts = [entry(db, 10, {3: (3, 3, "stale")}, snapshot=5) for db in (source, target)]
    assert isinstance(verdicts[0], ConflictError)
    assert str(verdicts[0]) == str(verdicts[1])


def test_readers_see_the_state_before_or_after(source: Database, make_database: Make) -> None:
    target = make_database(DDL)
    entry(target, 1, {n: (n, 500 + n, "old") for n in range(3)})
    before, reader = all_rows(target), target.begin()
    target.import_replicated(source.export_replicated())
    assert {name: sorted(reader.items(store)) for name, store in target.tables.items()} == before
    assert reader.seek(target.tables["t"].indexes["t_note"], "old") == [row for _, row in before["t"]]
    reader.end()
    assert all_rows(target) == all_rows(source)


def test_local_and_distributed_rows_stay(source: Database, make_database: Make) -> None:
    target = make_database("create local table here (id integer primary key); create table gone (x integer)")
    txn = target.begin()
    writing(txn).insert(target.tables["here"], (42,))
    writing(txn).end_statement()
    txn.commit()
    target.import_replicated(source.export_replicated())
    assert target.begin().rows(target.tables["here"]) == [(42,)]
    assert "gone" not in target.tables
    assert list(target.exchange.distributed_tables()) == ["spread"]


def test_a_transaction_from_before_cannot_commit(source: Database, make_database: Make) -> None:
    target = make_database(DDL)
    txn = target.begin()
    writing(txn).insert(target.tables["t"], (1000, 1000, "before"))
    writing(txn).end_statement()
    target.import_replicated(source.export_replicated())
    with pytest.raises(ConflictError, match="synchronised"):
        target.prepare_commit(txn)


@pytest.mark.sampled
@pytest.mark.parametrize(
    "damage",
    [
        lambda chunks: chunks[:-1],
        lambda chunks: chunks[1:],
        lambda chunks: [chunks[0], *chunks[2:]],
        lambda chunks: [*chunks, chunks[-1]],
        lambda chunks: [chunks[0], b"\xc1", *chunks[1:]],
        lambda chunks: [chunks[0], pack(["rows", 99, None, []]), *chunks[1:]],
        lambda chunks: [chunks[0], pack(["rows", 1, None, [[1]]]), *chunks[1:]],
        lambda chunks: [chunks[0], pack(["what"]), *chunks[1:]],
        lambda chunks: [*chunks[:-1], pack(["memory", [[9, 7, 99, [1]]]]), chunks[-1]],
        lambda chunks: [*chunks[:-1], pack(["memory", [["nine", 7, 1, [1]]]]), chunks[-1]],
        lambda chunks: [pack(["head", 999, 1, {}]), *chunks[1:]],
        lambda chunks: [],
    ],
)
def test_a_damaged_snapshot_changes_nothing(source: Database, make_database: Make, damage: Callable[..., Any]) -> None:
    target = make_database(DDL)
    entry(target, 1, {1: (1, 1, "mine")})
    before = all_rows(target)
    with pytest.raises(ProtocolError):
        target.import_replicated(damage(list(source.export_replicated(max_rows=9))))
    assert all_rows(target) == before
    assert target.applied_position == 1


def test_an_export_that_is_dropped_ends_its_snapshot(source: Database) -> None:
    chunks = source.export_replicated()
    assert len(source.snapshots) == 1
    del chunks
    assert len(source.snapshots) == 0


def test_an_empty_database_travels_too(make_database: Make) -> None:
    target = make_database(DDL)
    target.import_replicated(Database(Dictionary()).export_replicated())
    assert target.tables == {}


def test_nobody_sees_the_definitions_without_their_rows(
    source: Database, make_database: Make, monkeypatch: Any
) -> None:
    """Between the two steps nothing is planned anew, and no snapshot sees the one without the other."""
    target = make_database("create table t (id integer primary key, v text);")
    entry(target, 1, {1: (1, "old")})
    before = all_rows(target)
    old = target.begin()
    publish, seen = target.publish, []

    def spied(changes: Any, position: int, dots: Any = None, **options: Any) -> None:
        assert target.in_force is None
        meanwhile = target.begin()
        for name, store in target.tables.items():
            try:
                meanwhile.check_tables([name])
                seen.append((name, sorted(meanwhile.rows(store))))
            except ConflictError:
                seen.append((name, "altered"))
        publish(changes, position, dots, **options)
        for name in target.tables:
            with pytest.raises(ConflictError, match="altered"):
                meanwhile.check_tables([name])

    monkeypatch.setattr(target, "publish", spied)
    target.import_replicated(source.export_replicated())
    assert {what for _, what in seen if isinstance(what, str)} == {"altered"} and len(seen) == len(target.tables), seen
    with pytest.raises(ConflictError, match="altered"):
        old.check_tables(["t"])
    assert all_rows(target) == all_rows(source) != before


SPREAD = """
create type mood as enum ('sad', 'ok');
create distributed table spread (id integer primary key, v text, w text);
create distributed table felt (m mood primary key, n mood[], v text);
create distributed table parent (id integer primary key, v integer);
create distributed table child (id integer primary key, parent integer references parent);
"""
OWN = {"spread": ("1", "one", "ONE"), "felt": ("ok", "{sad,ok}", "x"), "parent": ("1", "5"), "child": ("1", "1")}
"""A row of each table, as text."""


def away_and_back(
    make_database: Make, alterations: str, position: int = 9, *, has_layouts: bool = True
) -> tuple[Database, int]:
    """A node with rows of its own takes over a state in which their tables were altered; the node, and its former origin."""
    source, target = make_database(SPREAD), make_database(SPREAD)
    source.features.rules = EntryRules(records_layouts=has_layouts)
    for db, node_id in ((source, 1), (target, 2)):
        db.enter_cluster(node_id, 7)
    txn = target.begin()
    for name, texts in OWN.items():
        store = target.tables[name]
        writing(txn).insert(
            store, tuple(t.parse(text) for t, text in zip(store.definition.column_types, texts, strict=True))
        )
    writing(txn).end_statement()
    txn.commit()
    for at, text in enumerate(filter(None, alterations.split(";"))):
        assert apply_ddl(source, position + at, text) is None
    origin = target.origin
    target.import_replicated(source.export_replicated())
    return target, origin


@pytest.mark.parametrize(
    ("alterations", "row"),
    [
        ("alter table spread add column n integer default 5", (1, "one", "ONE", 5)),
        ("alter table spread drop column v", (1, "ONE")),
        ("alter table spread drop column v; alter table spread add column n integer default 5", (1, "ONE", 5)),
        ("alter table spread alter column v set default 'x'", (1, "one", "ONE")),
        ("create index spread_v on spread (v)", (1, "one", "ONE")),
        ("create index spread_n on spread ((1 / (id - 1)))", (1, "one", "ONE")),
    ],
)
def test_distributed_rows_follow_what_was_altered_meanwhile(
    make_database: Make, alterations: str, row: tuple[Any, ...]
) -> None:
    target, origin = away_and_back(make_database, alterations)
    store = target.tables["spread"]
    assert list(store.rows_at().values()) == [row] and not store.is_obsolete
    assert store.distributed is not None and store.distributed.storage.by_key == {1: (origin, 1)}
    assert target.origin == origin
    store.check()


@pytest.mark.parametrize("more", ["", "; alter table felt add column w integer"])
def test_values_of_an_enum_type_follow_it_to_its_new_labels(make_database: Make, more: str) -> None:
    target, _ = away_and_back(make_database, "alter type mood add value 'awful' before 'sad'" + more)
    store = target.tables["felt"]
    types = store.definition.column_types
    ((key, several, *_),) = store.rows_at().values()
    assert repr((key, several)) == repr((types[0].parse("ok"), types[1].parse("{sad,ok}")))
    assert store.distributed is not None and list(store.distributed.storage.by_key) == [key]
    store.check()


def test_a_table_that_was_made_anew_knows_no_former_changes(make_database: Make) -> None:
    """Those of the new one have the same numbers."""
    table = "create distributed table spread (id integer primary key, v text, w text)"
    target, _ = away_and_back(make_database, f"drop table spread; {table}")
    store = target.tables["spread"]
    assert store.distributed is not None and not store.distributed.vector and not store.rows_at()


@pytest.mark.parametrize(("alterations", "count"), [("add column w integer", 1), ("rename column v to w", 0)])
def test_rows_stay_or_go_with_those_that_they_refer_to(make_database: Make, alterations: str, count: int) -> None:
    target, _ = away_and_back(make_database, "alter table parent " + alterations, has_layouts=False)
    assert [target.tables[name].count() for name in ("parent", "child", "spread")] == [count, count, 1]


def test_rows_follow_soon_where_tables_refer_to_each_other_in_many_ways(make_database: Make) -> None:
    """Each table is looked at once, not once for each way that leads to it."""
    tables = ["create local table t0 (id integer primary key)", "create local table t1 (id integer primary key)"]
    for n in range(2, 50):
        parents = f"a integer references t{n - 1}, b integer references t{n - 2}"
        tables.append(f"create local table t{n} (id integer primary key, {parents})")
    source, target = make_database(";".join(tables)), make_database(";".join(tables))
    assert apply_ddl(source, 1, "alter table t0 add column v integer") is None
    stores = [target.tables[f"t{n}"] for n in (1, 49)]
    target.import_replicated(source.export_replicated())
    assert [target.tables[f"t{n}"] for n in (1, 49)] == stores


@pytest.mark.parametrize(
    "alterations",
    [
        "alter table spread rename column v to x",
        "alter table spread drop column v; alter table spread add column x text",
    ],
)
def test_rows_whose_columns_may_have_been_renamed_are_given_up(make_database: Make, alterations: str) -> None:
    """The node's next change must not have the number of one that others have seen."""
    target, origin = away_and_back(make_database, alterations, has_layouts=False)
    store = target.tables["spread"]
    assert not store.rows_at()
    txn = target.begin()
    writing(txn).insert(store, (2, "two", "TWO"))
    writing(txn).end_statement()
    txn.commit()
    assert store.distributed is not None
    ((made, counter),) = store.distributed.storage.by_key.values()
    assert made != origin and made & 0xFFFF == 2 and counter == 1
    assert target.exchange.vectors(["spread"]) == {"spread": {made: 1}}


@pytest.mark.parametrize("with_the_state", [True, False])
def test_own_rows_of_a_commit_whose_definitions_come_with_the_state(make_database: Make, with_the_state: bool) -> None:
    """It has made their table, which was altered since."""
    source, target = make_database(DDL), make_database(DDL)
    for db, node_id in ((source, 1), (target, 2)):
        db.enter_cluster(node_id, 7)
    made = "create local table own (id integer primary key, v text unique)"
    prepared = Replay(target).prepare([[target.dictionary.next_table_id, [1], [(1, "one")]]], [made])
    assert prepared is not None
    for at, text in enumerate((made, "alter table own add column n integer default 5")):
        assert apply_ddl(source, 9 + at, text) is None
    target.import_replicated(source.export_replicated(), [prepared] if with_the_state else [])
    target.commit_prepared_locally(prepared)
    store = target.tables["own"]
    assert store.rows_at() == {1: (1, "one", 5)}
    store.check()


def test_a_row_replaces_an_equal_one_with_another_text(make_database: Make) -> None:
    source, target = (make_database("create table t (id integer primary key, n numeric)") for _ in range(2))
    for db in (source, target):
        entry(db, 1, {1: (1, Decimal("1.0"))})
    entry(source, 2, {1: (1, Decimal("1.00"))})
    target.import_replicated(source.export_replicated())
    assert str(all_rows(target)["t"][0][1][1]) == "1.00"


def test_column_ids_of_another_cluster_are_not_trusted(make_database: Make) -> None:
    source, target = make_database(DDL), make_database(DDL)
    apply_ddl(source, 1, "alter table here add theirs integer")
    apply_ddl(target, 1, "alter table here add ours integer")
    target.publish([(target.tables["here"], {1: (1, 2)})], 1)
    reported = []
    target.hooks.on_doubtful_rows = lambda definitions, rows: reported.extend(rows)
    target.import_replicated(source.export_replicated())
    assert not target.tables["here"].rows_at()
    assert [(one.fate, one.store.rows_at()) for one in reported] == [("discarded", {1: (1, 2)})]

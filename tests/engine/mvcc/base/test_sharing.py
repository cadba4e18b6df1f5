"""Rows share repeated values and jsonb keys, however they arrive, and never values that can be told apart."""

import gc
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import pytest

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.durability.image import image, load
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log.redo import changes_to_wire, read
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.certifying.write_set import WriteSet, write_set_of
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.jsonb import Jsonb
from tests.row_writes import writing

SCHEMA = exdbsql.load_dictionary(
    "CREATE TABLE t (id integer PRIMARY KEY, n integer, kind text, price numeric, at timestamptz, day date, ref uuid,"
    " doc jsonb)"
)
COUNT = 1100


def row(number):
    some = number % 3
    document = Jsonb.parse(f'{{"id": {number}, "tags": ["a{some}"], "label": "label {some}"}}')
    moment = datetime(2024, 1, 1 + some, tzinfo=UTC)
    price = Decimal(("1", "1.0", "1.00")[some])
    return 1000 + number, 1000 + some, f"kind {some}", price, moment, moment.date(), UUID(int=some), document


def rows():
    return [row(number) for number in range(COUNT)]


def written(*batches):
    database = Database(SCHEMA)
    for batch in batches:
        transaction = database.begin()
        writing(transaction).insert_many(database.table("t"), batch)
        transaction.commit()
    return database


def by_log(by_column=False):
    database = Database(SCHEMA)
    changes = changes_to_wire([(database.table("t"), {one[0]: one for one in rows()})], by_column)
    Replay(database).play(read(pack(["rows", 0, changes, [], []])))
    return database


def by_log_of_single_rows():
    database = Database(SCHEMA)
    table_id = database.table("t").definition.id
    Replay(database).play_all(read(pack(["row", 0, table_id, one[0], one])) for one in rows())
    return database


def by_checkpoint(by_column=False):
    database = Database(Dictionary())
    load(database, image(written(rows()), by_column=by_column))
    return database


def by_snapshot(by_column=False):
    database = Database(SCHEMA)
    database.import_replicated(written(rows()).export_replicated(300 if by_column else 100, 0, by_column))
    return database


def by_write_set():
    database = Database(SCHEMA)
    data = write_set_of([(database.table("t"), {one[0]: one for one in rows()})], 0).to_bytes()
    assert database.apply_write_set(1, 1, WriteSet.from_bytes(data, database.tables_by_id), None) is None
    return database


WAYS = {
    "bulk insert": lambda: written(rows()),
    "single rows": lambda: written(*([one] for one in rows())),
    "small batches": lambda: written(*(batch(start, 20) for start in range(0, COUNT, 20))),
    "log": by_log,
    "log of single rows": by_log_of_single_rows,
    "checkpoint": by_checkpoint,
    "snapshot": by_snapshot,
    "log by column": lambda: by_log(True),
    "checkpoint by column": lambda: by_checkpoint(True),
    "snapshot by column": lambda: by_snapshot(True),
    "write set": by_write_set,
}


def batch(start, count):
    return [row(number) for number in range(start, start + count)]


@pytest.mark.sampled
@pytest.mark.parametrize("way", WAYS)
def test_repeated_values_are_shared(way):
    store = WAYS[way]().table("t")
    keys, stored = list(store.rows_at())[-12:], list(store.rows_at().values())[-12:]
    assert store.count() == COUNT
    assert pack(stored) == pack(batch(COUNT - 12, 12))
    assert [len({id(one[at]) for one in stored}) for at in range(1, 7)] == [3] * 6
    assert all(key is one[0] for key, one in zip(keys, stored, strict=True))
    documents = [one[7] for one in stored]
    assert len({id(key) for document in documents for key in document.root}) == 3
    assert len({id(document.root[key]) for document in documents for key in ("tags", "label")}) == 6
    assert not any(map(gc.is_tracked, [*stored, *documents, *(one[at] for one in stored for at in (3, 6))]))


def test_uncommitted_updates_that_keep_their_objects_are_untracked():
    database = written(rows())
    store, transaction = database.table("t"), database.begin()
    new = {key: (key, 0, *one[2:]) for key, one in list(store.rows_at().items())[-100:]}
    gc.collect(1)
    writing(transaction).update_many(store, new)
    assert not any(map(gc.is_tracked, transaction.by_table[store].writes.values()))
    transaction.rollback()


EAST = timezone(timedelta(hours=1))
EQUAL_VALUES = {
    "numeric": [Decimal(1), Decimal("1.0"), Decimal("1.00"), None],
    "double precision": [0.0, -0.0],
    "timestamptz": [datetime(2024, 1, 1, 0, tzinfo=UTC), datetime(2024, 1, 1, 1, tzinfo=EAST)],
    "interval": [Interval(1, 0, 0), Interval(0, 30, 0)],
    "date": [date(2024, 1, 1)],
    "numeric[]": [Array([Decimal(1)]), Array([Decimal("1.0")])],
    "text[]": [Array(["a", None]), Array(["a", "None"]), Array([["a", None]])],
    "jsonb": [
        Jsonb.parse(form.replace("?", value))
        for form in ("?", '{"a": ?}', '{"a": [?]}', '{"a": {"b": [?]}}', "[?]")
        for value in ("1", "1.0", "1.00", "true", '"1"', "\"Decimal('1.0')\"", "null")
    ],
}


@pytest.mark.parametrize("kind", EQUAL_VALUES)
def test_values_that_can_be_told_apart_are_not_merged(kind):
    store = Database(exdbsql.load_dictionary(f"CREATE TABLE t (v {kind})")).table("t")
    values = EQUAL_VALUES[kind] * (COUNT // len(EQUAL_VALUES[kind]))
    copies = values if kind == "timestamptz" else unpack_tuples(pack(values))
    assert [repr(one) for (one,) in store.sharing.many(zip(copies))] == list(map(repr, values))


def test_a_column_without_repetitions_has_a_small_pool_until_it_repeats():
    store = Database(exdbsql.load_dictionary("CREATE TABLE t (v text)")).table("t")
    store.sharing.many((f"value {number}",) for number in range(30_000))
    assert store.sharing.one is None
    assert len(store.sharing._pools[0].values) < 5000
    repeated = store.sharing.many((f"other {number % 5}",) for number in range(4000))
    assert len({id(value) for (value,) in repeated[-100:]}) == 5


@pytest.mark.parametrize(
    "expression",
    [
        *("doc", "doc -> 'tags'", "doc ->> 'id'", "doc -> 'none'", "doc -> 0", "doc ->> 0", "doc #>> '{tags,0}'"),
        *("doc #> '{}'", "doc #> '{none}'", "doc ? 'id'", "doc ? 'a'", "doc @> '{}'", "doc @> '[]'", "doc - 'id'"),
        *('doc @> \'{"tags": ["a"]}\'', "doc @> '{\"none\": null}'", "doc || doc", "jsonb_typeof(doc)"),
        *("doc = doc::text::jsonb", 'doc > \'{"id": 7, "tags": ["a"]}\'', "jsonb_build_array(doc)"),
        *("jsonb_set(doc, '{id}', '1')", "doc #- '{tags,0}'", "doc || '[1]'", "jsonb_object_keys(doc)"),
    ],
)
def test_operators_treat_a_compact_document_like_any_other(documents, expression):
    select = f"SELECT {expression} FROM (SELECT @@ AS doc FROM t WHERE id > {COUNT - 3}) s"
    compact, plain = (documents.execute(select.replace("@@", doc)).fetchall() for doc in ("doc", "doc::text::jsonb"))
    assert repr(compact) == repr(plain)


def test_a_compact_document_has_the_methods_of_any_other(documents):
    (stored,) = documents.execute("SELECT doc FROM t WHERE id = ?", (COUNT,)).fetchone()
    plain = {"id": COUNT, "tags": ["a"]}
    assert type(stored) is Jsonb
    assert type(stored._root) is tuple
    assert (stored.value, list(stored), len(stored), hash(stored)) == (plain, list(plain), 2, hash(Jsonb(plain)))
    assert (stored["id"], stored.get("tags"), stored.get("none", 1), "id" in stored) == (COUNT, ["a"], 1, True)
    with pytest.raises(KeyError):
        stored[0]


@pytest.fixture(scope="module")
def documents():
    with exdbsql.connect() as connection:
        connection.execute("CREATE TABLE t (id integer PRIMARY KEY, doc jsonb)")
        values = [(number, Jsonb({"id": number, "tags": ["a"]})) for number in range(COUNT + 1)]
        connection.executemany("INSERT INTO t VALUES (?, ?)", values)
        connection.commit()
        yield connection

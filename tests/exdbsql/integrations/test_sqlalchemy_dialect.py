"""What the dialect adds to SQLAlchemy's own. `make conformance` runs SQLAlchemy's suite."""

import asyncio
import enum
import gc
import json
import uuid
import weakref
from datetime import UTC, datetime, time, timedelta, timezone
from decimal import Decimal
from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.dialects import postgresql
from sqlalchemy.ext.asyncio import create_async_engine

import exdbsql
from exdbsql.common.address import parse_target
from exdbsql.integrations.sqlalchemy.dialect import target_of, url_arguments

Mood = enum.Enum("Mood", "sad glad")


@pytest.fixture(params=["memory", "remote"])
def url(request):
    return f"exdbsql://{request.getfixturevalue('service').address}" if request.param == "remote" else "exdbsql://"


@pytest.fixture(params=["blocking", "asyncio"])
def with_engine(request, url):
    """Call a function with an engine of either kind."""

    def run(test, **options):
        def work(engine):
            try:
                test(engine)
            finally:
                engine.dispose()

        if request.param == "blocking":
            work(sa.create_engine(url, **options))
        else:
            asyncio.run(sa.util.greenlet_spawn(work, create_async_engine(url, **options).sync_engine))

    return run


def scalar(engine, sql):
    with engine.begin() as connection:
        result = connection.exec_driver_sql(sql)
        return result.scalar() if result.returns_rows else None


def scalar_of_new_engine(url, sql, **options):
    engine = sa.create_engine(url, **options)
    try:
        return scalar(engine, sql)
    finally:
        engine.dispose()


def test_the_memory_database_belongs_to_the_engine():
    engine = sa.create_engine("exdbsql://")
    with engine.connect() as other:
        scalar(engine, "CREATE TABLE a AS SELECT 1 AS n")
        assert other.scalar(sa.text("SELECT n FROM a")) == 1
    engine.dispose()
    assert scalar(engine, "SELECT n FROM a") == 1
    assert scalar(sa.create_engine("exdbsql:///:memory:"), "SHOW TABLES") is None
    database = weakref.ref(engine.dialect._memory)
    del engine, other
    gc.collect()
    assert database() is None


def test_a_directory_is_durable(tmp_path):
    for sql, expected in (("CREATE TABLE a AS SELECT 1 AS n", None), ("SELECT n FROM a", 1)):
        assert scalar_of_new_engine(f"exdbsql:///{tmp_path}", sql) == expected


def test_an_archived_directory(tmp_path):
    def select(query="", **arguments):
        url = f"exdbsql:///{tmp_path / 'db'}{query}"
        return scalar_of_new_engine(url, "SELECT 1", connect_args=arguments)

    assert select(f"?archive={tmp_path / 'archive'}") == select(archive=exdbsql.ArchiveParams(tmp_path / "archive"))
    assert select() == 1  # The folder has recorded its archive.
    assert select("?without_archive=pause") == select(without_archive="end") == select()
    with pytest.raises(sa.exc.ArgumentError, match="without a directory does not accept archive"):
        sa.create_engine(f"exdbsql://?archive={tmp_path}").connect()


def test_an_open_database(database):
    for options in ({"creator": database.connect}, {"connect_args": {"database": database}}):
        engine = sa.create_engine("exdbsql://", **options)
        assert json.dumps(scalar(engine, "SELECT ARRAY[count(*)] FROM t")) == "[0]"


def test_url_parts():
    url = sa.make_url("exdbsql://a%3Ab:p%40%2F%25@[::1]:7/shop?host=127.0.0.2:8&host=127.0.0.3&heartbeat=1")
    target = parse_target(target_of(**url_arguments(url)))
    assert list(map(str, target.addresses)) == ["[::1]:7", "127.0.0.2:8", "127.0.0.3:7"]
    assert (target.user, target.password, target.database) == ("a:b", "p@/%", "shop")
    assert target.options == (("heartbeat", "1"),)
    with pytest.raises(sa.exc.ArgumentError, match="without a host does not accept sslmode"):
        sa.create_engine("exdbsql://?sslmode=require").connect()


def test_transaction_modes_end_with_the_checkout(with_engine):
    @partial(with_engine, pool_pre_ping=True)
    def _(engine):
        strict = engine.execution_options(
            isolation_level="SERIALIZABLE", postgresql_readonly=True, postgresql_deferrable=True
        )
        assert scalar(strict, "SHOW transaction_isolation") == "serializable"
        with pytest.raises(sa.exc.DBAPIError, match="read-only"):
            scalar(strict, "CREATE TABLE a (n integer)")
        with engine.execution_options(isolation_level="AUTOCOMMIT").connect() as connection:
            connection.exec_driver_sql("CREATE TABLE a (n integer)")
        with engine.connect() as connection:
            assert connection.get_isolation_level() == "READ COMMITTED"
            connection.exec_driver_sql("INSERT INTO a VALUES (1)")
        assert scalar(engine, "SELECT count(*) FROM a") == 0


@pytest.mark.parametrize("pre_ping", [False, True])
def test_a_lost_connection_is_replaced(with_engine, database, pre_ping):
    @partial(with_engine, pool_pre_ping=pre_ping)
    def _(engine):
        with engine.connect() as connection:
            (session,) = (engine.dialect._memory or database).sessions()
            if not pre_ping:
                session.end(10)
                with pytest.raises(sa.exc.DBAPIError) as caught:
                    connection.exec_driver_sql("SELECT 1")
                assert caught.value.connection_invalidated
        session.end(10)
        with pytest.raises(sa.exc.DataError) as caught:
            scalar(engine, "SELECT 1 / 0")
        assert not caught.value.connection_invalidated


def test_a_failed_transaction_does_not_seem_to_commit():
    with sa.create_engine("exdbsql://").connect() as connection:
        with pytest.raises(sa.exc.DataError):
            connection.exec_driver_sql("SELECT 1 / 0")
        with pytest.raises(sa.exc.OperationalError, match="rolled back"):
            connection.commit()


def test_values(url):
    cases = [
        (postgresql.JSONB, {"a": [Decimal("0.1")]}),
        (postgresql.JSONB, "[]"),
        (sa.ARRAY(sa.Enum(Mood)), [Mood.glad]),
        (sa.ARRAY(sa.Float(asdecimal=True)), [Decimal("0.1")]),
        (sa.ARRAY(postgresql.JSONB), [{"a": None}]),
        (sa.Numeric(asdecimal=False), 0.1),
        (sa.Interval, timedelta(-1, 1)),
        (sa.Uuid, uuid.UUID(int=1)),
        (postgresql.INET, "10.0.0.1/8"),
    ]
    loads, dumps = partial(json.loads, parse_float=Decimal), partial(json.dumps, default=float)
    engine = sa.create_engine(url, json_deserializer=loads, json_serializer=dumps, poolclass=sa.NullPool)
    table = sa.Table("a", sa.MetaData(), *(sa.Column(f"c{i}", kind) for i, (kind, _) in enumerate(cases)))
    row = {f"c{i}": value for i, (_, value) in enumerate(cases)}
    with engine.begin() as connection:
        table.metadata.create_all(connection)
        connection.execute(table.insert(), [row, row])
        query = table.select().where(table.c.c0.has_key("a"), *(c == sa.literal(row[c.name], c.type) for c in table.c))
        assert connection.execute(query).mappings().all() == [row, row]


@pytest.mark.parametrize("kind", [sa.Integer, sa.BigInteger, sa.Date, sa.Time, sa.DateTime])
def test_none_has_the_declared_type(kind):
    value = sa.bindparam("value", None, type_=kind)
    with sa.create_engine("exdbsql://").connect() as connection:
        assert connection.scalar(sa.select(value.is_(None) | (sa.cast(None, kind) == value))) is True


def test_options_override_the_role_which_overrides_the_defaults(service):
    def settings(query):
        engine = sa.create_engine(f"exdbsql://{service.address}?{query}", poolclass=sa.NullPool)
        found = [scalar(engine, f"SHOW {name}") for name in ("row_locks", "application_name")]
        scalar(engine, "ALTER ROLE exdb SET row_locks = optimistic")
        return found

    assert settings("application_name=a") == ["wait", "a"]
    assert settings("options=-capplication_name=b") == ["optimistic", "b"]
    assert settings("options=-c row_locks=wait&application_name=c") == ["wait", "c"]


def test_only_its_own_database_overrides_the_defaults(tmp_path):
    with exdbsql.connect(tmp_path / "db") as con:
        con.autocommit = True
        con.execute("ALTER DATABASE db SET default_transaction_isolation = serializable")
        con.execute("CREATE DATABASE other")
        con.execute("ALTER DATABASE other SET row_locks = optimistic")
        con.execute("ALTER ROLE ALL SET read_consistency = linearizable")
    engine = sa.create_engine(f"exdbsql:///{tmp_path}/db", poolclass=sa.NullPool)
    assert scalar(engine, "SHOW transaction_isolation") == "serializable"
    assert scalar(engine, "SHOW row_locks") == "wait"
    assert scalar(engine, "SHOW read_consistency") == "linearizable"


def test_a_long_values_list_stays_one_statement():
    parent = sa.Column("parent", sa.ForeignKey("a.id"))
    owner = sa.Column("owner", sa.Text, server_default=sa.text("current_user"))
    table = sa.Table("a", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True), parent, owner)
    rows = [{"id": n, "parent": 99 - n} for n in range(100)]
    with sa.create_engine("exdbsql://", isolation_level="AUTOCOMMIT").connect() as connection:
        table.create(connection)
        with pytest.raises(sa.exc.IntegrityError):
            connection.execute(table.insert().values(rows + rows[:1]))
        assert connection.execute(table.insert().values(rows)).rowcount == 100
        assert connection.execute(postgresql.insert(table).values(rows).on_conflict_do_nothing()).rowcount == 0
        assert connection.execute(sa.select(table.c.id, parent).order_by("id")).mappings().all() == rows


@pytest.mark.parametrize("default", [(), (sa.Identity(),), (sa.Sequence("s"),)])
def test_generated_keys_return_in_the_order_of_the_parameters(default):
    key, value = sa.Column("id", sa.Integer, *default, primary_key=True), sa.Column("v", sa.Float)
    table, values = sa.Table("a", sa.MetaData(), key, value), [-n / 2 if n % 3 else None for n in range(60)]
    with sa.create_engine("exdbsql://").begin() as connection:
        table.create(connection)
        insert = table.insert().returning(key, value, sort_by_parameter_order=True)
        assert connection.execute(insert, [{"v": v} for v in values]).all() == list(enumerate(values, 1))


def test_table_kinds():
    engine, metadata = sa.create_engine("exdbsql://"), sa.MetaData()
    scalar(engine, "CREATE SCHEMA s")
    kinds = {(None, "A b"): "distributed", ("s", "A b"): "local", ("s", "c"): "distributed", (None, "c"): None}
    for (schema, name), kind in kinds.items():
        sa.Table(name, metadata, sa.Column("id", sa.Integer, primary_key=True), schema=schema, exdbsql_kind=kind)
    metadata.create_all(engine)
    inspector = sa.inspect(engine)
    assert {key: inspector.get_table_options(*key[::-1]).get("exdbsql_kind") for key in kinds} == kinds
    reflected = sa.Table("A b", sa.MetaData(), schema="public", autoload_with=engine)
    assert "CREATE DISTRIBUTED TABLE" in str(sa.schema.CreateTable(reflected).compile(engine))
    with pytest.raises(sa.exc.CompileError, match="exdbsql_kind must be"):
        sa.Table("e", metadata, exdbsql_kind="sharded").create(engine)


def test_asyncio_streams_survives_cancellation_and_changes_loops(url):
    engine = create_async_engine(url)
    query = sa.text("SELECT * FROM generate_series(1, 2500)")

    async def read():
        async with engine.connect() as connection:
            assert [n async for n in await connection.stream_scalars(query)] == list(range(1, 2501))
            assert len((await connection.execute(query)).all()) == 2500

    async def cancel():
        with pytest.raises(TimeoutError):
            async with engine.connect() as connection, asyncio.timeout(0.01):
                await connection.execute(sa.text("SELECT pg_sleep(600)"))

    for step in (read, cancel, read, engine.dispose):
        asyncio.run(step())


def test_ranges_and_the_types_of_extensions(url):
    class Vector(sa.types.UserDefinedType):
        """Like the type of the package pgvector, it exchanges text with the driver."""

        cache_ok = True

        def get_col_spec(self):
            return "vector(2)"

    span = postgresql.Range(1, 5)
    columns = {
        "span": (postgresql.INT4RANGE(), span),
        "nothing": (postgresql.NUMRANGE(), postgresql.Range(empty=True)),
        "since": (postgresql.TSTZRANGE(), postgresql.Range(datetime(2024, 1, 2, tzinfo=UTC), None, bounds="()")),
        "spans": (postgresql.INT4MULTIRANGE(), [span, postgresql.Range(7, None)]),
        "listed": (postgresql.ARRAY(postgresql.INT4RANGE), [span]),
        "pairs": (postgresql.HSTORE(), {"a": '"b"', "c": None}),
        "name": (postgresql.CITEXT(), "Ann"),
        "words": (postgresql.TSVECTOR(), "'cat':1"),
        "flags": (postgresql.BIT(3), "101"),
        "more_flags": (postgresql.BIT(5, varying=True), "1"),
        "opens": (sa.TIME(timezone=True), time(9, tzinfo=timezone(timedelta(hours=2)))),
        "embedding": (Vector(), "[1,2.5]"),
    }
    table = sa.Table("typed", sa.MetaData(), *(sa.Column(name, kind) for name, (kind, _) in columns.items()))
    row, c, engine = {name: value for name, (_, value) in columns.items()}, table.c, sa.create_engine(url)
    with engine.begin() as con:
        for extension in ("citext", "hstore", "vector"):
            con.execute(sa.text(f"CREATE EXTENSION {extension}"))
        table.create(con)
        con.execute(table.insert(), [row, dict.fromkeys(row)])
        tests = [c.span.contains(2), c.span.overlaps(span), c.pairs.contains({"c": None}), c.pairs["a"] == '"b"']
        tests += [c.name == "ANN", c.words.match("cats"), c.opens == row["opens"], c.spans.contains(span)]
        assert con.execute(table.select().where(*tests)).mappings().all() == [row]
        con.execute(sa.text("ALTER TABLE typed DROP embedding"))
        reflected = [column["type"].compile(engine.dialect) for column in sa.inspect(con).get_columns("typed")]
        assert reflected == [kind.compile(engine.dialect) for kind, _ in columns.values()][:-1]
    engine.dispose()

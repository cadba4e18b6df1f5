"""Every type of every manifest keeps its values in every way that values leave a database and return to it."""

import io
import pickle
from contextlib import closing
from datetime import time, timedelta, timezone

import numpy as np
import psycopg
import pytest
from typed_samples import NAMES, SAMPLES, create, create_extensions, definitions, texts

import exdbsql
import forked
from exdbsql.common.binary_values import binary_codec
from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.types import codec
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType, type_of_value
from local_cluster import EXDBSQL

from .. import real_nodes
from ..durable import opened


def by_parameters(con, service, name):
    rows = con.execute(f"TABLE t_{name}").fetchall()
    assert pickle.loads(pickle.dumps(rows)) == rows
    con.executemany(f"INSERT INTO u_{name} VALUES ({', '.join('?' * len(rows[0]))})", rows)
    has_equality = all(one.has_order for one in definitions() if one.short_name == name)
    test = "v = ?" if has_equality else f"v::text = CAST(? AS {name})::text"
    for row in rows if name != "row" else ():
        assert con.execute(f"SELECT count(*) FROM t_{name} WHERE {test}", row[:1]).fetchone() == (1,)


def by_copy(form):
    def carry(con, service, name):
        data = io.BytesIO()
        con.cursor().copy_expert(f"COPY t_{name} TO STDOUT (FORMAT {form})", data)
        con.cursor().copy_expert(f"COPY u_{name} FROM STDIN (FORMAT {form})", io.BytesIO(data.getvalue()))

    return carry


def by_postgresql_protocol(form):
    def carry(con, service, name):
        with psycopg.connect(host="127.0.0.1", port=service.address.port, user="exdb", dbname="test") as pg:
            result = pg.pgconn.exec_params(f"TABLE t_{name}".encode(), [], result_format=form)
            columns = range(result.nfields)
            insert = f"INSERT INTO u_{name} VALUES ({', '.join(f'${at + 1}' for at in columns)})".encode()
            types = [result.ftype(at) for at in columns]
            for row in range(result.ntuples):
                values = [result.get_value(row, at) for at in columns]
                assert not pg.pgconn.exec_params(insert, values, types, [form] * len(types)).error_message

    return carry


CARRIERS = {
    "parameters": by_parameters,
    **{f"copy_{form}": by_copy(form) for form in ("text", "csv", "binary")},
    "postgresql_text": by_postgresql_protocol(0),
    "postgresql_binary": by_postgresql_protocol(1),
}


def test_manifests_list_all_names_and_all_types_have_samples():
    for manifest in manifests():
        for one in TYPES.load(manifest):
            assert {one.name, one.short_name, *one.spellings} <= set(manifest.types)
    assert set(NAMES) <= set(SAMPLES)


@pytest.mark.parametrize("name", NAMES)
def test_the_codec(name):
    kind = SqlType(TYPES.by_short_name[name].name)
    for text in SAMPLES[name]:
        value = kind.parse(text)
        for copy in (
            codec.unpack(codec.pack(value)),
            pickle.loads(pickle.dumps(value)),
            kind.coerce(value.to_python()),
        ):
            assert (copy, hash(copy), str(copy)) == (value, hash(value), str(value))
        assert type_of_value(value).coerce(value) == value


@pytest.mark.parametrize("data", [b"nothing\0", b"int4\0\0\0\0\1", b"varbit\0\0\0\0\x09\xff", b"\xff\0", b""])
def test_a_malformed_value_is_a_protocol_error(data):
    with pytest.raises(exdbsql.OperationalError) as caught:
        codec.unpack(bytes([0xC7, len(data), codec.TYPED_VALUE]) + data)
    assert caught.value.sqlstate == "08P01"


@pytest.mark.slow
def test_drivers_and_formats(con, service):
    create(con)
    expected = texts(con)
    for carrier, carry in CARRIERS.items():
        for name in expected:
            carry(con, service, name)
        assert texts(con, "u") == expected, carrier
        con.execute(f"TRUNCATE {', '.join(f'u_{name}' for name in expected)}")


@pytest.mark.slow
def test_log_checkpoint_backup_and_dump(tmp_path):
    def run(*arguments):
        done = forked.run([EXDBSQL, *arguments], cwd=tmp_path)
        assert done.returncode == 0, done.stderr
        return done.stdout

    exdbsql.connect(tmp_path / "db").close()
    with closing(opened(tmp_path / "db")) as database, closing(database.connect()) as con:
        create(con, with_copies=False)
        expected = texts(con)
    with closing(opened(tmp_path / "db")) as database, closing(database.connect()) as con:
        assert texts(con) == expected
        database.storage.write_checkpoint()
    run("backup", "./db", "backup")
    run("restore", "backup", "./restored")
    run("dump", "./restored", "-f", "dump.sql")
    run("shell", "./loaded", "-f", "dump.sql")
    shown = run("shell", "./loaded", "--format", "csv", "-c", "TABLE t_row", "-c", "SELECT id, v::text FROM t_row")
    assert shown[: len(shown) // 2] == shown[len(shown) // 2 :]
    with closing(exdbsql.connect(tmp_path / "loaded")) as con:
        assert texts(con) == expected


@pytest.mark.slow
def test_replication_and_exchanges(tmp_path):
    with real_nodes.nodes(tmp_path) as made:
        first, second = made.connect(0), made.connect(1)
        first.execute("SET synchronous_commit = remote_apply")
        create(first, "DISTRIBUTED")
        expected, second.autocommit = texts(first), True
        first.execute("SCATTER ALL TO 1")
        assert texts(second) == expected
        for name in expected:
            first.execute(f"INSERT INTO u_{name} TABLE t_{name}")
        assert texts(second, "u") == expected
        second.execute("INSERT INTO t_citext VALUES ('more')")
        first.execute("GATHER ALL FROM 1")
        assert texts(first) == texts(second) != expected


@pytest.mark.sampled
def test_python_values(con):
    create_extensions(con)
    noon = time(12, tzinfo=timezone(timedelta(hours=-3)))
    con.execute("CREATE TABLE p (c citext, h hstore, v vector(2), t timetz, b bit(2), r int4range, vs vector[])")
    row = ("Ab", {"k": "v", "n": None}, [1.0, 0.5], noon, "10")
    con.execute("INSERT INTO p VALUES (?, ?, ?, ?, ?, '[1,3]', ?)", [*row, [[1, 2], [3]]])
    query = "SELECT * FROM p WHERE c = ? AND h @> ? AND v <-> ? < 1 AND t = ?"
    *found, span, vectors = con.execute(query, ["aB", {"k": "v"}, np.array([1, 1], "float32"), noon]).fetchone()
    assert (tuple(found), list(map(type, found))) == (row, [str, dict, list, time, str])
    assert (span.lower, span.upper, found[3].utcoffset(), vectors) == (1, 4, noon.utcoffset(), [[1, 2], [3]])
    many = con.execute("SELECT b FROM p, generate_series(1, 30000)")
    assert set(many) == {("10",)}


@pytest.mark.parametrize(
    ("name", "text", "data"),
    [
        ("citext", "é", b"\xe9"),
        ("hstore", "é=>ü", b"\0\0\0\1\0\0\0\1\xe9\0\0\0\1\xfc"),
        ("tsvector", "é:1", b"\0\0\0\1\xe9\0\0\1\0\1"),
        ("tsquery", "é", b"\0\0\0\1\1\0\0\xe9\0"),
    ],
)
def test_the_binary_format_has_the_client_encoding(name, text, data):
    value, (encode, decode) = SqlType(name).parse(text), binary_codec(SqlType(name), "latin-1")
    assert (encode(value), str(decode(data))) == (data, str(value))


def test_the_elements_of_a_vector_are_rounded_once():
    texts = ["7.038531e-26", "1.00000005960464477539062500001"]
    for name, text in (("vector", "[{},{}]"), ("sparsevec", "{{1:{},2:{}}}/2")):
        value = SqlType(name).parse(text.format(*texts))
        assert value.numbers == (7.038530691851209e-26, 1 + 2**-23)
        assert str(value) == text.format(texts[0], "1.0000001")


@pytest.mark.parametrize(("name", "text"), [("citext", "a\0\ud800"), ("hstore", '"a\0b"=>"\ud800"')], ids=ascii)
def test_a_value_with_a_zero_byte_or_a_surrogate_can_be_read_from_the_log(name, text):
    assert str(codec.unpack(codec.pack(SqlType(name).parse(text)))) == text

"""What the transcripts cannot show of citext, hstore, pgcrypto, pg_trgm and uuid-ossp."""

import random
from contextlib import closing

import pytest

import exdbsql
from exdbsql.extensions.hstore.value import Hstore

from ..real_nodes import nodes


@pytest.mark.parametrize(
    ("call", "sqlstate", "named"),
    [
        ("pgp_sym_encrypt('a', 'b')", "0A000", "pgp_sym_encrypt"),
        ("gen_salt('md5')", "0A000", "md5"),
        ("crypt('a', '$1$abcdefgh')", "0A000", "md5"),
        ("crypt('a', 'ab')", "0A000", "des"),
        ("crypt('a', gen_salt('bf', 31))", "54000", "cost 31"),
        ("'a=>1, b'::hstore", "42601", '"b"'),
    ],
)
def test_refusals_name_their_cause(call, sqlstate, named):
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE EXTENSION pgcrypto")
        con.execute("CREATE EXTENSION hstore")
        with pytest.raises(exdbsql.Error, match=named) as raised:
            con.execute(f"SELECT {call}")
        assert raised.value.sqlstate == sqlstate


def test_sessions_share_a_plan_but_not_a_threshold(connect):
    one, two = connect(), connect()
    one.execute("CREATE EXTENSION pg_trgm")
    one.commit()
    one.execute("SET pg_trgm.similarity_threshold = 0.9")
    assert [con.execute("SELECT 'word' % 'words'").fetchone()[0] for con in (one, two, one)] == [False, True, False]


def test_hstore_input_is_read_back_or_refused():
    rng, accepted = random.Random(1), 0
    pieces = ["a", "é", "=>", "=>", "=>", ",", " ", '"', "\\", "NULL", "=", '"x"']
    for _ in range(3000):
        try:
            value = Hstore.parse("".join(rng.choices(pieces, k=rng.randrange(9))))
        except exdbsql.ProgrammingError:
            continue
        accepted += bool(value.pairs)
        assert Hstore.parse(str(value)) == Hstore.from_bytes(value.to_bytes()) == value
    assert accepted > 100


@pytest.mark.slow
@pytest.mark.parametrize("column", ["id", "mail"])
def test_two_nodes_cannot_commit_one_citext_key_in_two_spellings(tmp_path, column):
    with nodes(tmp_path, (1, 1, 1), "CREATE TABLE t (id integer PRIMARY KEY)") as cluster:
        one, two = cluster.connect(0), cluster.connect(1)
        one.execute("SET synchronous_commit = 'all'")
        one.execute("CREATE EXTENSION citext")
        one.execute("CREATE TABLE person (id citext DEFAULT random() PRIMARY KEY, mail citext UNIQUE)")
        for con, spelling in ((one, "Änne"), (two, "äNNE")):
            con.execute("BEGIN")
            con.execute(f"INSERT INTO person ({column}) VALUES (?)", (spelling,))
        one.execute("COMMIT")
        with pytest.raises((exdbsql.ConflictError, exdbsql.IntegrityError)):
            two.execute("COMMIT")
        assert two.execute(f"SELECT {column} FROM person WHERE {column} = 'ÄNNE'").fetchall() == [("Änne",)]


@pytest.mark.parametrize(
    ("condition", "ids"),
    [("h ? 'n'", [1]), ("h @> 'k=>7'", [7]), ("'n=>NULL' <@ h", [1]), ("h ?| '{n,x}'", [1]), ("h ?& '{n,k}'", [1])],
)
def test_an_index_serves_hstore_operators(condition, ids):
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE EXTENSION hstore")
        con.execute("CREATE TABLE item AS SELECT id, hstore('k', id::text) AS h FROM generate_series(1, 200) id")
        con.execute("CREATE INDEX pairs ON item USING gist (h)")
        con.commit()
        con.execute("UPDATE item SET h['n'] = NULL WHERE id = 1")
        query = f"SELECT id FROM item WHERE {condition}"
        assert "pairs" in str(con.execute(f"EXPLAIN {query}").fetchall())
        assert [row[0] for row in con.execute(query)] == ids

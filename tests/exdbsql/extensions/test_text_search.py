"""What the transcript cannot show of full-text search: limits, caches, threads, indexes and PostgreSQL's live answers."""

import os
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from importlib.metadata import version
from pathlib import Path

import pytest
from snowballstemmer.english_stemmer import EnglishStemmer

import exdbsql
from exdbsql.extensions.text_search import documents
from exdbsql.extensions.text_search.configurations import CONFIGURATIONS, Configuration, stop_words
from exdbsql.extensions.text_search.query_syntax import parse_query
from exdbsql.extensions.text_search.stemmers import LANGUAGES, stemmer
from exdbsql.extensions.text_search.tsquery import TsQuery
from exdbsql.extensions.text_search.tsvector import TsVector

PIECES = (
    *(
        "a",
        "com",
        "The",
        "cats",
        "e",
        "1",
        "23",
        "é",
        "\u0301",
        "a.com",
        "1.2",
        "..",
        "://",
        " ",
        " ",
        "\xa0",
        "\u2003",
    ),
    *("<b", "</", "<script>", "</script>", "<!--", "-->", *".-_/@:~+&;#<>\"'\\=,()?!|*"),
)
WORDS = ("a", "b", "c", "ab", "abc", "d")


def some_text(rng):
    return "".join(rng.choices(PIECES, k=rng.randrange(10)))


def some_vector(rng):
    def places():
        return ",".join(f"{rng.randint(1, 9)}{rng.choice('DDAB')}" for _ in range(rng.randint(1, 3)))

    return " ".join(
        word if rng.random() < 0.1 else f"{word}:{places()}" for word in rng.sample(WORDS, rng.randrange(6))
    )


def some_query(rng, depth=3):
    if depth == 0 or rng.random() < 0.25:
        return rng.choice(WORDS) + rng.choice(["", "", "", "", ":*", ":A"])
    if rng.random() < 0.15:
        return "!" + some_query(rng, depth - 1)
    return f"({some_query(rng, depth - 1)} {rng.choice(['&', '|', '<->', '<2>'])} {some_query(rng, depth - 1)})"


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        yield made


def test_the_installed_library_has_all_stemmers():
    assert all(stemmer(language)("word") for language in LANGUAGES)
    assert stemmer("dutch")("lichamelijke") == "licham"


def test_english_words_without_a_known_ending_are_their_own_stems():
    rng, library = random.Random(1), EnglishStemmer()
    tables = [table for name, table in vars(EnglishStemmer).items() if name.startswith("a_")]
    for ending in [*(entry.s for table in tables for entry in table), *"abcdefghijklmnopqrstuvwxyzé"]:
        for start in ("", "'", "y", "Yay", "generat", "".join(rng.choices("aeybnlts", k=6))):
            assert stemmer("english")(start + ending) == library.stemWord(start + ending)


def test_every_shipped_list_of_stop_words_is_used():
    shipped = {path.stem for path in Path(documents.__file__).with_name("stop_words").glob("*.txt")}
    assert shipped == {one.name for one in CONFIGURATIONS if stop_words(one.name)}
    assert len(shipped) == 15


def test_the_vocabulary_gives_what_the_parser_gives():
    rng, english = random.Random(1), Configuration.find("english")
    for _ in range(2000):
        text = some_text(rng)
        assert documents.lexemes(english, text) == list(documents._parsed(english, text)), text


def test_the_vocabularies_are_bounded(monkeypatch):
    monkeypatch.setattr(documents, "_MAX_CACHED", 50)
    for vocabulary in documents._vocabularies:
        vocabulary.evict()
    words = [f"w{n}" for n in range(500)]
    assert documents.lexemes(Configuration.find("simple"), " ".join(words)) == words
    assert sum(map(len, documents._vocabularies)) <= 50


@pytest.mark.threads
def test_threads_share_a_stemmer():
    words = [f"{start}{end}" for start in ("nation", "connect", "gener") for end in ("ally", "ing", "alizations")] * 30
    stem = stemmer("english")
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda _: list(map(stem, words)), range(4))) == [list(map(stem, words))] * 4


def test_binary_forms_keep_the_value():
    rng = random.Random(2)
    for text in ["", "é:6144A,7168A 'a b'", *(some_vector(rng) for _ in range(100))]:
        assert TsVector.from_bytes(TsVector.parse(text).to_bytes()) == TsVector.parse(text)
    for query in map(parse_query, ["", *(some_query(rng) for _ in range(100))]):
        assert TsQuery.from_bytes(query.to_bytes()).nodes == query.nodes


def test_deep_queries_need_no_recursion(con):
    con.execute("CREATE TABLE t (v tsvector)")
    con.execute("CREATE INDEX ON t USING gin (v)")
    con.execute("INSERT INTO t VALUES ('a:1 b:2'), ('c')")
    for text in ("(" * 1500 + "a" + ")" * 1500, "!!" * 750 + "a", "a & (x | (" * 750 + "b" + "))" * 750):
        found = con.execute(
            "SELECT q::text::tsquery = q, q < !!q, querytree(q) <> '', ts_rank_cd(v, q) > 0, ts_headline('a b', q) "
            "FROM t, CAST(? AS tsquery) q WHERE v @@ CAST(? AS tsquery)",
            (text, text),
        )
        assert [tuple(row)[:4] for row in found] == [(True,) * 4]


@pytest.mark.parametrize(
    ("call", "sqlstate"),
    [
        pytest.param("(repeat('a|', 50000) || 'a')::tsquery", "54000", marks=pytest.mark.soak),
        ("array_to_tsvector(ARRAY(SELECT repeat('x', 2000) || n FROM generate_series(1, 600) n))", "54000"),
        ("ts_rewrite((repeat('!', 101) || 'a')::tsquery, 'a', 'b')", "54001"),
    ],
)
def test_limits(con, call, sqlstate):
    with pytest.raises(exdbsql.Error) as raised:
        con.execute(f"SELECT {call}")
    assert raised.value.sqlstate == sqlstate


@pytest.mark.parametrize("kind", ["tsvector", "tsquery"])
@pytest.mark.parametrize("text", ["a\0b", "a\ud800"], ids=["null", "surrogate"])
def test_a_lexeme_is_valid_text(con, kind, text):
    with pytest.raises(exdbsql.DataError):
        con.execute(f"SELECT CAST(? AS {kind})", (text,))


def test_parsers_are_refused_by_name(con):
    with pytest.raises(exdbsql.NotSupportedError, match="(?i)text search"):
        con.execute("CREATE TEXT SEARCH PARSER own (START = a)")


@pytest.mark.parametrize("method", ["gin", "gist"])
def test_an_index_finds_what_a_scan_finds(con, method):
    rng = random.Random(3)
    con.execute("CREATE TABLE t (id integer PRIMARY KEY, indexed tsvector, plain tsvector)")
    con.execute(f"CREATE INDEX words ON t USING {method} (indexed)")
    con.executemany("INSERT INTO t VALUES (?, ?, ?)", [(n, *[some_vector(rng)] * 2) for n in range(60)])
    assert "words" in str(con.execute("EXPLAIN SELECT id FROM t WHERE to_tsquery('cats') @@ indexed").fetchall())
    for query in ["", *(some_query(rng) for _ in range(60))]:
        by_index, by_scan = (
            con.execute(f"SELECT id FROM t WHERE {column} @@ CAST(? AS tsquery) ORDER BY id", (query,)).fetchall()
            for column in ("indexed", "plain")
        )
        assert by_index == by_scan, query


@pytest.mark.soak
@pytest.mark.skipif("EXDBSQL_POSTGRESQL" not in os.environ, reason="needs PostgreSQL 15 with the locale C.UTF-8")
def test_random_input_gives_the_results_of_postgresql(con):
    psycopg = pytest.importorskip("psycopg")

    def outcome(connection, sql, values):
        try:
            return [tuple(row) for row in connection.execute(sql, values).fetchall()]
        except (exdbsql.Error, psycopg.Error) as error:
            return error.sqlstate

    rng = random.Random(4)
    with psycopg.connect(os.environ["EXDBSQL_POSTGRESQL"], autocommit=True) as other:
        for _ in range(150):
            text, vector, query = some_text(rng), some_vector(rng), some_query(rng)
            document = " ".join(rng.choices([*WORDS, "12", "longer", "<i>", "ab-words"], k=30))
            for sql, *values in (
                ("SELECT * FROM ts_parse('default', ?::text)", text),
                ("SELECT websearch_to_tsquery('english', ?::text)::text", text),
                ("SELECT to_tsquery('english', ?::text)::text", rng.choice([text, query])),
                ("SELECT ?::text::tsvector::text", text),
                ("SELECT ?::text::tsvector @@ ?::text::tsquery", vector, query),
                (
                    "SELECT ts_rank_cd(?::text::tsvector, ?::text::tsquery, ?::int)::text",
                    vector,
                    query,
                    rng.randrange(64),
                ),
                (
                    "SELECT ts_headline('simple', ?::text, ?::text::tsquery, ?::text)",
                    *(document, query, f"MinWords=2, MaxWords={rng.randint(3, 8)}, MaxFragments={rng.randrange(3)}"),
                ),
            ):
                assert outcome(con, sql, values) == outcome(other, sql.replace("?", "%s"), values), (sql, values)


@pytest.mark.skipif(not version("snowballstemmer").startswith("2."), reason="release 3 has other stems for these words")
def test_release_2_has_the_stems_of_postgresql_15():
    assert list(map(stemmer("english"), ["added", "universities", "organizations"])) == ["ad", "univers", "organ"]

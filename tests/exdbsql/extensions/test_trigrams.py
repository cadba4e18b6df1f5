"""A trigram index finds the rows that a scan finds."""

import random
from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.mvcc.indexing.postings import Postings
from exdbsql.engine.mvcc.indexing.term_search import find
from exdbsql.extensions.pg_trgm.functions import similarity
from exdbsql.extensions.pg_trgm.indexing import OPERATOR_CLASSES

LETTERS = "aaabbsSik  .\nİıſKéÉΣσςßǅ%_\\"
REGEX_ITEMS = ("a?", "b*", ".", "^", "$", "[ab]", "[^a]", r"\w", r"\.", r"\m", "(ab)?", "|", "(?#x)*", "a{0,2}", "b+?")


def found(con, table, condition, operand):
    try:
        return con.execute(f"SELECT id FROM {table} WHERE {condition} ORDER BY id", (operand,)).fetchall()
    except exdbsql.DataError as error:
        return error.sqlstate


def operands(rng, text):
    """Conditions with operands that resemble `text`."""
    start = rng.randrange(len(text))
    part = text[start : start + rng.randint(3, 8)]
    like = rng.choice(("%", "%", "_%", "")) + part.replace("\\", "\\\\") + rng.choice(("%", "%", "_", ""))
    regex = [character if character not in ".\\" else "\\" + character for character in part]
    regex.insert(rng.randrange(len(regex) + 1), rng.choice(REGEX_ITEMS))
    yield from (("s = ?", text), ("s LIKE ?", like), ("s ILIKE ?", like.upper()), ("s ILIKE ?", like.lower()))
    yield from (("s LIKE ? ESCAPE 'b'", f"%{part}%"), ("s ~ ?", "".join(regex)))
    yield "s ~* ?", "".join(item.upper() if len(item) == 1 else item for item in regex)
    yield from ((condition, part) for condition in ("s % ?", "? % s", "? <% s", "s %> ?", "? <<% s", "s <% ?"))


@pytest.mark.parametrize("rounds", [pytest.param(8, marks=pytest.mark.slow), pytest.param(200, marks=pytest.mark.soak)])
@pytest.mark.parametrize("kind", ["text", "citext"])
def test_index_and_scan_agree(kind, rounds):
    rng = random.Random(rounds)
    texts = ["".join(rng.choices(LETTERS, k=rng.randint(1, 14))) for _ in range(300)]
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE EXTENSION pg_trgm")
        con.execute("CREATE EXTENSION citext")
        for table in ("scanned", "indexed"):
            con.execute(f"CREATE TABLE {table} (id integer PRIMARY KEY, s {kind})")
            con.executemany(f"INSERT INTO {table} VALUES (?, ?)", list(enumerate([*texts, "", None])))
        con.execute("CREATE INDEX trigrams ON indexed USING gin (s gin_trgm_ops)")
        for condition in ("s = 'aab'", "s LIKE '%aab%'", "s ILIKE '%aab%'", "s ~ 'aab'", "s % 'aab'", "'aab' <% s"):
            assert "trigrams" in str(con.execute(f"EXPLAIN SELECT id FROM indexed WHERE {condition}").fetchall())
        matches = 0
        for _ in range(rounds):
            for measure in ("", "word_", "strict_word_"):
                con.execute(f"SET pg_trgm.{measure}similarity_threshold = {rng.choice((0, 0.1, 0.25, 0.3, 0.6, 1))}")
            for condition, operand in operands(rng, rng.choice(texts)):
                expected = found(con, "scanned", condition, operand)
                if not isinstance(expected, str):  # An invalid pattern fails only if a row reaches it.
                    assert found(con, "indexed", condition, operand) == expected, (condition, operand)
                    matches += bool(expected)
        assert matches > 4 * rounds


def similar_keys(texts):
    """A function that gives the positions of the texts which an index offers for ``%``."""
    postings = Postings([(OPERATOR_CLASSES[0].terms, True)])
    postings.add_many((text, key) for key, text in enumerate(texts))
    search = OPERATOR_CLASSES[0].searches["%"]
    return lambda operand, threshold: find(postings, [(0, search(operand, threshold))], len(texts))


def test_a_text_of_any_length_is_found_at_exactly_its_similarity():
    rng = random.Random(1)
    texts = ["".join(rng.choices("abcdſ ", k=rng.randint(1, 45))) for _ in range(100)]
    keys = similar_keys(texts)
    for key, text in enumerate(texts):
        for operand in (text[:3], text[: len(text) // 2], text + "x", rng.choice(texts)):
            if threshold := similarity(text, operand):
                assert key in keys(operand, threshold), (text, operand)


def test_long_texts_that_share_few_trigrams_are_not_tested():
    texts = ["abcd", *(f"abcd uvwxyz{number}" for number in range(1000, 1200))]
    assert similar_keys(texts)("abcdefghi", 0.3) == [0]

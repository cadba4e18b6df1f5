"""Generated regular expressions find the same matches and groups as in the server that EXDBSQL_POSTGRESQL names.

``python tests/differential/test_generated_patterns.py FIRST LAST`` compares further seeds. A few of them differ, because
PostgreSQL 15 can miss an empty match with a back reference at the end of the text.
"""

import os
import random
import sys

import pytest

import exdbsql
from exdbsql.engine.query.runtime.regular_expressions import Expression

QUANTIFIERS = ["*", "+", "?", "*", "+", "?", "{2}", "{1,2}", "{0,2}", "{2,}", "{1,1}", "{2,3}", "{0}"]
ANCHORS = ["^", "$", r"\y", r"\m", r"\M", r"\Y", r"\A", r"\Z"]
ALPHABETS = [
    ("ab", [".", "[ab]"]),
    ("abc", [".", "[ab]", "[^a]", "[b-c]"]),
    ("ab1 ,\n", [".", r"\w", r"\d", r"\s", r"\S", r"\W", r"\D", "[^,]", r"[^\W\d]", r"[\s,]", r"[^\s\S]"]),
    ("aAéÉı\u00a0²\u093fſsI", [r"\w", r"\W", r"\s", "[[:upper:]]", "[^[:alpha:]]", "[[:punct:]]", "[à-ÿ]", "[h-t]"]),
]
CALLS = [
    "regexp_match(s, p, f)::text",
    "regexp_like(s, p, f)",
    r"regexp_replace(s, p, '<\&|\1|\2|\3>', f || 'g')",
    "regexp_instr(s, p, 2, 1, 1, f, 1)",
    "regexp_substr(s, p, 1, 2, f, 2)",
    "regexp_count(s, p, 1, f)",
    "regexp_split_to_array(s, p, f)::text",
    "substring(s FROM p)",
]
SIMILAR_CALLS = ["s SIMILAR TO p ESCAPE '#'", "substring(s SIMILAR p ESCAPE '#')"]


class Patterns:
    """Generates one pattern. Some avoid features, so that they are more often unambiguous."""

    def __init__(self, rng):
        self.rng = rng
        self.letters, self.classes = rng.choice(ALPHABETS)
        self.laziness, self.references, self.constraints = (rng.choice([0, 0, odds]) for odds in (0.5, 0.3, 0.2))
        self.opened, self.closed = 0, []

    def choice(self, depth, captures=True):
        return "|".join(self.branch(depth, captures) for _ in range(self.rng.choice([1, 1, 1, 2, 2, 3])))

    def branch(self, depth, captures):
        return "".join(self.piece(depth, captures) for _ in range(self.rng.choice([0, *[1, 2, 3] * 6, 4])))

    def piece(self, depth, captures):
        rng = self.rng
        if rng.random() < self.constraints:
            if depth and rng.random() < 0.4:
                return f"(?{rng.choice(['=', '!', '<=', '<!'])}{self.choice(depth - 1, False)})"
            return rng.choice(ANCHORS)
        atom = self.atom(depth, captures)
        return atom if rng.random() < 0.5 else atom + rng.choice(QUANTIFIERS) + "?" * (rng.random() < self.laziness)

    def atom(self, depth, captures):
        rng = self.rng
        if captures and self.closed and rng.random() < self.references:
            return f"\\{rng.choice(self.closed)}"
        if not depth or rng.random() < 0.55:
            return rng.choice([*self.letters.replace("1", ""), *self.classes])
        if not captures or self.opened == 9 or rng.random() < 0.25:
            return f"(?:{self.choice(depth - 1, captures)})"
        self.opened = number = self.opened + 1
        body = self.choice(depth - 1)
        self.closed.append(number)
        return f"({body})"

    def subjects(self):
        return ["".join(self.rng.choices(self.letters, k=length)) for length in (0, 1, 2, 3, 4, 5, 7, 10)]


def cases(seed, count):
    """Yield a query with its pattern, flags and subjects."""
    rng = random.Random(seed)
    for _ in range(count):
        made = Patterns(rng)
        if rng.random() < 0.1:
            made.letters, made.classes = "ab", ["_", "[ab]", "(%)"]
            made.references = made.constraints = 0
            calls, pattern = SIMILAR_CALLS, '#"'.join(made.choice(1, False).replace("?:", "") for _ in range(3))
        else:
            calls, pattern = CALLS, made.branch(rng.choice([1, 1, 2, 2, 3]), True) + rng.choice(["", "", "$", "|b"])
        flags = rng.choice(["", "", "", "i", "n", "w"])
        yield f"SELECT s, {', '.join(calls)} FROM ", pattern, flags, made.subjects()


def differences(seed, count):
    import psycopg

    source = "(SELECT {0}::text p, {0}::text f) a, unnest({0}::text[]) s"
    ours = exdbsql.connect()
    with psycopg.connect(os.environ["EXDBSQL_POSTGRESQL"], autocommit=True) as theirs:
        theirs.execute("SET statement_timeout = '2s'")
        for query, *values in cases(seed, count):
            try:
                expected = theirs.execute(query + source.format("%s"), values).fetchall()
            except psycopg.errors.InvalidRegularExpression, psycopg.errors.QueryCanceled:  # It is too complex.
                continue
            actual = ours.execute(query + source.format("?"), values).fetchall()
            yield from [(*values[:2], *rows) for rows in zip(actual, expected, strict=True) if rows[0] != rows[1]][:1]
    ours.close()


@pytest.mark.slow
@pytest.mark.skipif(not os.environ.get("EXDBSQL_POSTGRESQL"), reason="needs a PostgreSQL server")
@pytest.mark.parametrize("seed", range(3))
def test_postgresql_finds_the_same(seed):
    assert list(differences(seed, 300)) == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_the_libraries_and_the_automata_find_the_same(seed):
    unambiguous = 0
    for query, pattern, flags, subjects in cases(seed, 300):
        if "SIMILAR" in query:
            continue
        plain, wide, automata = (Expression(f"(?s{flags}){pattern}", 0) for _ in range(3))
        unambiguous += plain._is_unambiguous
        wide._plain_length = wide._ascii_length = automata._plain_length = automata._ascii_length = -1
        automata._is_unambiguous = automata._may_backtrack = False
        for text in subjects:
            found = [
                (one.is_found_in(text), [(match.span(), match.groups()) for match in one.matches(text)])
                for one in (plain, wide, automata)
            ]
            assert found[0] == found[1] == found[2], (pattern, flags, text)
    assert unambiguous > 50


if __name__ == "__main__":
    for one_seed in range(int(sys.argv[1]), int(sys.argv[2]) + 1):
        for difference in differences(one_seed, 300):
            print(one_seed, *map(repr, difference), sep="\n  ")

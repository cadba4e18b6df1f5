"""Regular expressions on which backtracking takes years. They end quickly, or with back references can be cancelled."""

import threading

import pytest

from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.query.runtime import regular_expressions
from exdbsql.engine.query.runtime.regexps import automata
from exdbsql.engine.query.runtime.regular_expressions import Expression
from exdbsql.schema.errors import DataError, OperationalError

YEARS = "repeat('a', 60) || 'c'"
TEXT = "a" * 60 + "c"
AMBIGUOUS = {
    f"{YEARS} ~ '^(a|aa)+$'": False,
    f"{YEARS} ~* '^(A|aa)+$'": False,
    f"{YEARS} SIMILAR TO '(a|aa)+'": False,
    f"regexp_match({YEARS}, '^(a|aa)+$|(a|aa)+c')::text": "{NULL,a}",
    f"regexp_replace({YEARS}, '^(a|aa)+$', 'x', 'g')": TEXT,
    f"regexp_replace({YEARS}, '(a|aa)+b|c', 'x', 2)": TEXT[:-1] + "x",
    f"regexp_split_to_table({YEARS}, '(a|aa)+$')": TEXT,
    f"regexp_count({YEARS}, '(a|aa)+$|a')": 60,
    f"regexp_instr({YEARS}, '(a|aa)+$|c')": 61,
    f"substring({YEARS} FROM '(?=(a|aa)+c)(a|aa)*c')": "aa",
    f"""jsonb_path_exists(to_jsonb({YEARS}), '$ ? (@ like_regex "^(a|aa)+$")')""": False,
    "length(regexp_replace(repeat('x', 100000) || 'w', 'x*x*[yz]', ''))": 100001,
    "regexp_replace(repeat('ab', 9001), repeat('ab', 9000), '')": "ab",
    "regexp_replace(repeat('a', 3000), '(a|aa)*', '\\1')": "aa",
    r"repeat('ab', 50) ~ '^([^a]+.??)*?\1$'": False,
}
SLOW = {
    "references": r"SELECT repeat('a', 300) || 'bab' ~ '^(a*)(a*)(a*)(a*)(a*)(a*)\1\2\3\4\5\6(.)\7b$'",
    "automaton": "SELECT regexp_replace(repeat('x', 30000000) || 'w', 'x*x*[yz]', '')",
    "passes": "SELECT regexp_match(repeat('a', 100000), '^(a|a*b)*$')",
    "rows": "SELECT count(*) FROM generate_series(1, 99999) n WHERE repeat('a', 60) || n ~ '(a|aa)+$'",
}


@pytest.fixture
def con(database: Database) -> Connection:
    """A session that has a row and is in a transaction."""
    con = database.connect()
    con.execute("INSERT INTO t (id) VALUES (1)")
    con.commit()
    con.execute("INSERT INTO t (id) VALUES (2)")
    return con


def check_usable(con: Connection) -> None:
    assert con.transaction_state == "failed"
    con.rollback()
    con.execute("SET statement_timeout = 0")
    assert con.execute("SELECT count(*), bool_and('aab' ~ '^(a+)+b') FROM t").fetchall() == [(1, True)]
    con.rollback()


@pytest.mark.sampled
@pytest.mark.parametrize("sql", SLOW.values(), ids=SLOW)
def test_statement_timeout(con: Connection, sql: str) -> None:
    con.execute("SET statement_timeout = '20ms'")
    with pytest.raises(OperationalError, match="statement timeout") as caught:
        con.execute(sql).fetchall()
    assert caught.value.sqlstate == "57014"
    check_usable(con)


def test_interrupt_while_another_thread_works(con: Connection, database: Database) -> None:
    """The other thread reads and writes while the expression is searched, and then stops the search."""
    other = database.connect()
    answers: list[object] = []

    def work() -> None:
        for number in range(10, 60):
            other.execute("INSERT INTO t (id) VALUES (?)", (number,))
            other.commit()
        answers.append(other.execute("SELECT count(*) FROM t WHERE id >= 10").fetchone())
        while not answers[1:]:
            con.interrupt()

    thread = threading.Thread(target=work)
    thread.start()
    try:
        with pytest.raises(OperationalError, match="due to user request") as caught:
            con.execute(SLOW["references"])
    finally:
        answers.append("done")
        thread.join()
    assert caught.value.sqlstate == "57014"
    assert answers[0] == (50,)
    con.rollback()
    con.execute("DELETE FROM t WHERE id >= 10")
    con.commit()


@pytest.mark.sampled
@pytest.mark.parametrize(("expression", "expected"), AMBIGUOUS.items())
def test_an_ambiguous_pattern_has_a_result(con, expression, expected):
    assert con.execute(f"SELECT {expression}").fetchall() == [(expected,)]


def test_errors_of_patterns(con: Connection) -> None:
    for pattern in ("(a", "a**", "[b-a]", "a{3,2}", r"(a)(?=\1)", r"(a\1)", "[a", "((a{99}){99}){99}"):
        with pytest.raises(DataError) as caught:
            con.execute("SELECT repeat('a', 5000) ~ ?", (pattern,))
        assert caught.value.sqlstate == "2201B", pattern
        con.rollback()


@pytest.mark.parametrize("pattern", ["(a|b)*", r"\.|a*b"])
def test_a_search_that_is_cut_goes_on_where_it_was(monkeypatch, pattern):
    monkeypatch.setattr(regular_expressions, "_LONGEST_ATTEMPT_S", 0.0005)
    text = ("ab" + "a" * 20 + ".") * 3000
    expression = Expression(pattern, 0)
    assert [m.span() for m in expression.matches(text)] == [m.span() for m in expression._plain.finditer(text)]


def test_an_automaton_that_forgets_its_states_finds_the_same(monkeypatch):
    monkeypatch.setattr(automata, "_MAX_CACHED", 10)
    text = "".join(f"{number:b}" for number in range(200))
    found = Expression("(0|1|01)*(1.{8})0", 0).search(text)
    start = max(at for at in range(len(text) - 9) if text[at] + text[at + 9] == "10")
    assert found.span(2) == (start, start + 9)


def test_a_point_stands_for_the_end_of_a_line_too(con: Connection) -> None:
    """As in PostgreSQL, in short texts and in long ones."""
    rows = con.execute(r"""
        SELECT E'a\nb' ~ 'a.b', E'a\nB' ~* 'A.b', repeat(E'a\n', 900) || 'b' ~ 'a.b', repeat(E'a\n', 900) || 'b' ~ '^(a.|b)+$'
    """)
    assert rows.fetchall() == [(True, True, True, True)]

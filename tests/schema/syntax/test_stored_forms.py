"""New text has PostgreSQL's grammar, and each translation gives a text that both grammars read alike."""

import pytest

from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.stored_forms import as_new, as_stored
from exdbsql.schema.syntax.tree import same

REFUSED = [
    "SELECT FROM a JOIN b",
    "SELECT FROM a JOIN b JOIN c ON x JOIN d WHERE y",
    "SELECT FROM a JOIN b RIGHT JOIN c ON x",
    "SELECT FROM a JOIN b JOIN c CROSS JOIN d ON x",
    "SELECT FROM (SELECT)JOIN b",
    "DELETE FROM t USING a JOIN b",
    "INSERT INTO t SELECT FROM a JOIN b ON CONFLICT DO NOTHING",
    "SELECT a FROM t ORDER BY a UNION SELECT 2",
    "SELECT a FROM t OFFSET 1 EXCEPT SELECT 2 LIMIT 1 INTERSECT SELECT 3 LIMIT 2",
    "WITH w AS (SELECT 1) SELECT * FROM w FETCH FIRST ROW ONLY UNION ALL SELECT 2",
    "SELECT a FROM t FOR UPDATE UNION SELECT 2",
    "SELECT ((SELECT (a) FROM t) LIMIT 1 UNION SELECT 2)",
    "SELECT * FROM ((SELECT (a) FROM t) LIMIT 1 UNION SELECT 2) s",
    "VALUES (1) LIMIT 1 UNION VALUES (2)",
    "SELECT 1 EXCEPT WITH w AS (SELECT 1) SELECT 2 EXCEPT SELECT 3",
]
ASSIGNED_TWICE = {
    "UPDATE t SET a = 1, b = 2, a = 3, a = 4": "UPDATE t SET b = 2, a = 4",
    "UPDATE t SET a[1] = x ~ y || z, a.f = 2, (a, b) = (3, 4)": "UPDATE t SET (a, b) = (3, 4)",
    "INSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE SET b = 1, b = 2": "INSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE SET b = 2",
    "MERGE INTO t USING s ON x WHEN MATCHED THEN UPDATE SET b = 1, b = 2": "MERGE INTO t USING s ON x WHEN MATCHED THEN UPDATE SET b = 2",
    "UPDATE t SET a = '{}', a[1] = 2": "UPDATE t SET a = '{}', a[1] = 2",
}  # fmt: skip
PATTERNS = [
    ("a ~ b || c", "(a ~ b) || c", "a ~ (b || c)"),
    ("x || a!~*b || c || d = e", "(((x || a) !~* b) || c) || d = e", "(x || a) !~* ((b || c) || d) = e"),
    ("a ~ b ~~ c -> d + 1", "((a ~ b) ~~ c) -> (d + 1)", "(a ~ b) ~~ (c -> (d + 1))"),
    ("a ~ b || c <=> d = e", "((a ~ b) || c) <=> d = e", "a ~ (b || c) <=> d = e"),
    ("a ~ f(b ~ c || d) || e", "(a ~ f((b ~ c) || d)) || e", "a ~ (f(b ~ (c || d)) || e)"),
    ("~ a & b", "(~ a) & b", "(~ a) & b"),
    ("a LIKE b || c", "a LIKE (b || c)", "a LIKE (b || c)"),
]


def new(text):
    return parse_statement(text, is_new=True).tree


def stored(text):
    return parse_statement(text).tree


@pytest.mark.parametrize("text", [*REFUSED, *ASSIGNED_TWICE])
@pytest.mark.parametrize("read", [new, as_stored])
def test_new_text_is_refused(read, text):
    with pytest.raises(ProgrammingError) as raised:
        read(text)
    assert raised.value.sqlstate == "42601" and raised.value.hint


@pytest.mark.parametrize("text", REFUSED)
def test_stored_text_is_respelled(text):
    assert same(new(as_new(text)), stored(text))
    assert as_stored(as_new(text)) == as_new(text)


@pytest.mark.parametrize(("text", "respelled"), ASSIGNED_TWICE.items())
def test_void_assignments_are_removed(text, respelled):
    assert as_new(text) == respelled


@pytest.mark.parametrize("case", PATTERNS)
def test_pattern_operators(case):
    text, if_new, if_stored = (f"SELECT {one}" for one in case)
    assert same(new(text), new(if_new)) and same(stored(text), new(if_stored))
    for read in (new, stored):
        assert same(read(as_stored(text)), new(if_new)) and same(read(as_new(text)), new(if_stored))


@pytest.mark.parametrize(
    "script",
    [
        "DECLARE x text := a ~ <(>b || c<)>; y int DEFAULT ~ a & b; BEGIN RETURN ~ a | b; RETURN NEXT ~ a # b; END",
        "BEGIN IF a[1:n] ~ <(>$1 || c<)> THEN RAISE NOTICE '%', next ~ <(>b || c<)>; ELSIF ~ a & b = 0 THEN END IF; END",
        "BEGIN SELECT a, b INTO STRICT r.x, y FROM s <CROSS >JOIN t; PERFORM 1 FROM s <CROSS >JOIN t; END",
        "BEGIN FOR r IN SELECT 1 FROM s <CROSS >JOIN t LOOP FOR i IN 1..2 LOOP UPDATE t SET a[i] = 1, a[3] = 2; END LOOP; END LOOP; END",
        "BEGIN RETURN QUERY <(>SELECT 1 LIMIT 1<)> UNION SELECT 2; EXECUTE 'SELECT FROM a JOIN b'; END",
        "BEGIN CREATE TEMP TABLE u (a text CHECK (a ~ <(>b || c<)>)); SELECT FROM a JOIN b loop ON x INTO r; END",
        "CREATE VIEW v AS SELECT FROM a <CROSS >JOIN b WITH CHECK OPTION; SELECT 'unfinished'",
    ],
)  # fmt: skip
def test_scripts(script):
    """Angle brackets mark what `as_new` inserts."""
    old = script.replace("<(>", "").replace("<)>", "").replace("<CROSS >", "")
    assert as_new(old) == script.replace("<", "").replace(">", "")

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
LENIENT = {
    "WITH w (SELECT 1) TABLE w": "WITH w AS (SELECT 1) TABLE w",
    "WITH v AS (TABLE t)WITH w AS (TABLE v), WITH x AS (TABLE w) TABLE x": "WITH v AS (TABLE t), w AS (TABLE v),  x AS (TABLE w) TABLE x",
    "SELECT count(*) FILTER (a > 1) FROM t": "SELECT count(*) FILTER ( WHERE a > 1) FROM t",
    "SELECT sum(a) OVER (ROWS 1 PRECEDING AND CURRENT ROW) FROM t": "SELECT sum(a) OVER (ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM t",
    "SELECT a FROM t FETCH 1 ROW ONLY": "SELECT a FROM t FETCH FIRST 1 ROW ONLY",
    "SELECT a FROM t FETCH FIRST 1 ONLY": "SELECT a FROM t FETCH FIRST 1 ROWS ONLY",
    "SELECT a FROM t FETCH NEXT ROW": "SELECT a FROM t FETCH NEXT ROW ONLY",
    "SELECT abs(SELECT a FROM t)": "SELECT abs((SELECT a FROM t))",
    "SELECT coalesce(1, SELECT a FROM t FETCH 1 )": "SELECT coalesce(1, (SELECT a FROM t FETCH FIRST 1 ROWS ONLY) )",
    "SELECT 1 = ANY ARRAY[1]::int[]": "SELECT 1 = ANY (ARRAY[1]::int[])",
    "SELECT ARRAY[1, 2,]": "SELECT ARRAY[1, 2]",
    "SELECT 1 NOT IN [1, 2,]": "SELECT 1 NOT IN (1, 2)",
    "SELECT b NOT ~'x' || 'y' FROM t": "SELECT b NOT REGEXP 'x' || 'y' FROM t",
    "VALUES 1, (2), 3": "VALUES (1), (2), (3)",
    "VALUES (SELECT 1)": "VALUES ((SELECT 1))",
    "SELECT * FROM VALUES (1), 2 AS v(a)": "SELECT * FROM (VALUES (1), (2)) AS v(a)",
    "SELECT * FROM t JOIN t u USING a": "SELECT * FROM t JOIN t u USING (a)",
    "SELECT * FROM t JOIN t u USING (t.a, public.t.b)": "SELECT * FROM t JOIN t u USING (a, b)",
    "SELECT 1 AS 'It''s \"a\"'": 'SELECT 1 AS "It\'s ""a"""',
    "SELECT procedure AS 'cost in [eur]' FROM t": 'SELECT procedure AS "cost in [eur]" FROM t',
    "SELECT * FROM 't'": 'SELECT * FROM "t"',
    "SELECT * FROM t AS 'u'": 'SELECT * FROM t AS "u"',
    "SELECT b COLLATE 'C' FROM t": 'SELECT b COLLATE "C" FROM t',
    "UPDATE t SET 'a' = 1": 'UPDATE t SET "a" = 1',
    "INSERT INTO TABLE t VALUES (1)": "INSERT INTO  t VALUES (1)",
    "INSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE b = 'x'": "INSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE SET b = 'x'",
    "MERGE t USING t s ON true WHEN MATCHED THEN DELETE": "MERGE INTO t USING t s ON true WHEN MATCHED THEN DELETE",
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


@pytest.mark.parametrize(("text", "respelled"), LENIENT.items())
def test_lenient_spellings_are_refused_and_respelled(text, respelled):
    with pytest.raises(ProgrammingError) as raised:
        new(text)
    assert raised.value.sqlstate == "42601" and raised.value.hint
    assert same(new(respelled), stored(text))
    if not text.startswith("VALUES 1"):  # In DDL, that could define a column named "values".
        assert as_new(text) == as_stored(respelled) == respelled
        with pytest.raises(ProgrammingError):
            as_stored(f"BEGIN {text}; END")


@pytest.mark.parametrize("text", ["SELECT 1 AS ''", f"SELECT 1 AS '{'n' * 64}'", "SELECT 1 IN [(SELECT 1)]"])
def test_a_spelling_without_an_equivalent_stays(text):
    assert as_new(text) == text


@pytest.mark.parametrize(
    "text",
    [
        "CREATE TABLE t (values int[], a int REFERENCES values (id), filter text, merge int, insert text)",
        "CREATE TABLE p PARTITION OF t FOR VALUES FROM (1) TO (2)",
        "CREATE FUNCTION f() RETURNS int RETURN (SELECT 1)",
        "BEGIN IF (SELECT a) THEN RETURN QUERY (SELECT 1); ELSIF NOT ~ a = 1 THEN RETURN NEXT (SELECT 1); END IF; END",
        "BEGIN <<l>> WHILE (SELECT count(*) FROM t) > 0 LOOP x := t.a FROM t JOIN (SELECT 2 a) v ON true; END LOOP; END",
        "DECLARE c CURSOR IS (SELECT 1); BEGIN FETCH ABSOLUTE (SELECT 1) FROM c INTO x; END",
        "RETURN (SELECT 1)",
        "CREATE TRIGGER g AFTER UPDATE ON t REFERENCING NEW TABLE AS values OLD TABLE AS o EXECUTE FUNCTION f()",
        "SELECT s.do 'a ~ b || c', t.do language, 'a ~ b || c'",
        "COPY (SELECT 1) TO STDOUT",
    ],
)
def test_keywords_and_names_are_not_taken_for_lenient_spellings(text):
    assert as_new(text) == as_stored(text) == text


@pytest.mark.parametrize(
    ("text", "respelled"),
    [
        ("b NOT ~ 'x'", "b NOT REGEXP  'x'"),
        ("abs(SELECT 1) > 0", "abs((SELECT 1)) > 0"),
        ("BEGIN x := abs(SELECT 1); END", "BEGIN x := abs((SELECT 1)); END"),
    ],
)
def test_a_lenient_spelling_at_the_start_of_an_expression_or_query(text, respelled):
    assert as_new(text) == respelled
    with pytest.raises(ProgrammingError):
        as_stored(text)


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
        "BEGIN DO $d$ BEGIN PERFORM a ~ <(>b || c<)>; END $d$; DO LANGUAGE plpgsql 'BEGIN x := a ~ <(>''b'' || c<)>; END'; END",
        "BEGIN CREATE FUNCTION f() RETURNS int LANGUAGE sql AS $$SELECT 1 FROM a <CROSS >JOIN b$$; x := 'a ~ b || c'; END",
        "CREATE VIEW v AS SELECT FROM a <CROSS >JOIN b WITH CHECK OPTION; SELECT 'unfinished'",
    ],
)  # fmt: skip
def test_scripts(script):
    """Angle brackets mark what `as_new` inserts."""
    old = script.replace("<(>", "").replace("<)>", "").replace("<CROSS >", "")
    assert as_new(old) == script.replace("<", "").replace(">", "")


@pytest.mark.parametrize("body", ["DO $d$ BEGIN PERFORM {}; END $d$", "CREATE FUNCTION f(loop int) AS $d$SELECT {}$d$"])
def test_a_nested_body_of_new_text_has_the_new_reading(body):
    text = body.format("a ~ b || c")
    assert as_stored(text, is_body=True) == body.format(as_stored("a ~ b || c")) != text
    with pytest.raises(ProgrammingError):
        as_stored(body.format("FROM a JOIN b"), is_body=True)

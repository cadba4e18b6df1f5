"""The parser groups text as PostgreSQL does, keeps the other dialects' forms that it has, and fails only with our errors."""

from random import Random

import pytest

import exdbsql
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.syntax.clauses import MisplacedClause, arrange
from exdbsql.schema.syntax.parse import parse_expression, parse_statement
from exdbsql.schema.syntax.tree import same

EXPRESSIONS = [
    ("a OR b AND NOT c", "a OR (b AND (NOT c))"),
    ("NOT a = b IS NULL", "NOT ((a = b) IS NULL)"),
    ("a = b LIKE c || d", "a = (b LIKE (c || d))"),
    ("a BETWEEN b AND c + 1 AND d", "(a BETWEEN b AND (c + 1)) AND d"),
    ("a -> b || c ->> d", "((a -> b) || c) ->> d"),
    ("a || b + c * -d ^ e", "a || (b + (c * ((-d) ^ e)))"),
    ("~ a + b", "~ (a + b)"),
    ("-a::int", "-(a::int)"),
    ("a + b AT TIME ZONE c", "a + (b AT TIME ZONE c)"),
    ("a OPERATOR(public.*) b + c", "a OPERATOR(public.*) (b + c)"),
    ("a!=-1", "a <> (-1)"),
    ("a&~b", "a & (~b)"),
    ("a ?| b", "a OPERATOR(?|) b"),
    ("a[b:c]", "a[b : c]"),
    ("$x$it's$x$", "'it''s'"),
    ("E'\\xc3\\xa9\\''", "U&'!00e9''' UESCAPE '!'"),
    ('U&"d\\0061ta"', "DATA"),
    ("é" * 40, "é" * 31),
    ("substring(a FOR 2)", "substring(a FROM 1 FOR 2)"),
    ("trim(BOTH b FROM a)", "trim(a, b)"),
    ("a IN ((SELECT 1))", "a IN (SELECT 1)"),
    ("((SELECT 1) UNION SELECT 2)", "(SELECT 1 UNION SELECT 2)"),
    ("a == b", "a = b"),
    ("a <=> b || c", "a <=> (b || c)"),
    ("a NOT NULL", "a IS NOT NULL"),
    ("a NOT REGEXP b", "a !~ b"),
    ("a ~ b || c", "a ~ (b || c)"),
    ("[a, b,]", "ARRAY[a, b]"),
    ("convert(a, int)", "a::int"),
    ("count(a) FILTER (b)", "count(a) FILTER (WHERE b)"),
]
STATEMENTS = [
    ("SELECT 1 UNION SELECT 2 INTERSECT SELECT 3 EXCEPT SELECT 4", "(SELECT 1 UNION (SELECT 2 INTERSECT SELECT 3)) EXCEPT SELECT 4"),
    ("SELECT 1 UNION SELECT 2 ORDER BY 1 LIMIT 1 OFFSET 2", "(SELECT 1 UNION SELECT 2) OFFSET 2 FETCH FIRST ROW ONLY ORDER BY 1"),
    ("(SELECT a FROM t LIMIT 1) ORDER BY a", "SELECT a FROM t ORDER BY a LIMIT 1"),
    ("(SELECT a FROM t LIMIT 2) LIMIT 1", "SELECT * FROM (SELECT a FROM t LIMIT 2) LIMIT 1"),
    ("SELECT a FROM t LIMIT 1 UNION SELECT 2", "(SELECT a FROM t LIMIT 1) UNION SELECT 2"),
    ("SELECT FROM a JOIN b LEFT JOIN c ON x ON y", "SELECT FROM a JOIN (b LEFT JOIN c ON x) ON y"),
    ("SELECT FROM a JOIN b CROSS JOIN c USING (x)", "SELECT FROM a JOIN (b CROSS JOIN c) USING (x)"),
    ("SELECT FROM a JOIN b RIGHT JOIN c ON x", "SELECT FROM (a CROSS JOIN b) RIGHT JOIN c ON x"),
    ("TABLE t", "SELECT * FROM t"),
    ("SELECT a FROM t LIMIT 2, 1", "SELECT a FROM t LIMIT 1 OFFSET 2"),
    ("SELECT a FROM t HAVING b GROUP BY a WHERE c", "SELECT a FROM t WHERE c GROUP BY a HAVING b"),
    ("SELECT a AS 'b' FROM VALUES (1), 2 AS v(a)", "SELECT a b FROM (VALUES (1), (2)) v(a)"),
    ("INSERT t SET a = 1, b = 2", "INSERT INTO t (a, b) VALUES (1, 2)"),
    ("INSERT INTO t SELECT FROM a JOIN b ON CONFLICT DO NOTHING", "INSERT INTO t (SELECT FROM a CROSS JOIN b) ON CONFLICT DO NOTHING"),
    ("UPDATE t WHERE b SET (a) = (1)", "UPDATE t SET a = 1 WHERE b"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "meaning"), EXPRESSIONS)
def test_expressions(text, meaning):
    assert same(parse_expression(text), parse_expression(meaning))


@pytest.mark.parametrize(("text", "meaning"), STATEMENTS)
def test_statements(text, meaning):
    assert same(parse_statement(text).tree, parse_statement(meaning).tree)


def test_different_texts_have_different_trees():
    trees = [parse_expression(text) for text, _ in EXPRESSIONS]
    assert sum(same(a, b) for a in trees for b in trees) == len(trees)


@pytest.mark.parametrize(
    "marked",
    [
        "SELECT a FROM t WHERE b ^WHERE c",
        "SELECT a FROM t ^FROM u",
        "SELECT a FROM t LIMIT 1 ^FETCH FIRST ROW ONLY",
        "SELECT a WHERE b ^FROM t",
        "(SELECT a) ^FROM t",
        "SELECT a FROM t, u ^ON true",
        "SELECT a FROM t LEFT JOIN u ^WHERE b",
        "SELECT a, ^FROM t",
        "SELECT ^1x",
        "SELECT 'a' ^'b'",
        "SELECT a FROM t x ^y",
        "UPDATE t SET a = 1 ^LIMIT 1",
        "DELETE FROM t WHERE a ^WHERE b",
        "SELECT ?, ^$1",
    ],
)
def test_a_syntax_error_has_its_position(marked):
    with pytest.raises(exdbsql.ProgrammingError) as raised:
        parse_statement(marked.replace("^", ""))
    assert (raised.value.sqlstate, raised.value.position) == ("42601", marked.index("^"))


@pytest.mark.parametrize(
    "outline",
    ["update set set", "update from set", "delete where using", "select where from", "select union select from into"],
)
def test_a_repeated_or_misplaced_clause_is_an_error(outline):
    with pytest.raises(MisplacedClause) as raised:
        arrange(tuple(outline.split()))
    assert raised.value.position == outline.count(" ")


def test_the_options_of_the_last_operand_apply_to_the_set_operation():
    operands, whole = arrange(("select", "limit", "union", "select", "order", "where"))
    assert (operands, whole) == (({"select": 0, "limit": 1}, {"select": 3, "where": 5}), {"order": 4})


@pytest.mark.slow
def test_scrambled_statements_raise_only_our_errors():
    texts = [text for pair in STATEMENTS for text in pair] + [f"SELECT {text}" for text, _ in EXPRESSIONS]
    lists = [[text[token.start : token.end] for token in tokenize(text)] for text in texts]
    words, random, parsed = sorted({word for one in lists for word in one}), Random(26), 0
    for _ in range(2000):
        tokens = list(random.choice(lists))
        for _ in range(random.randint(1, 3)):
            at = random.randrange(len(tokens) + 1)
            tokens[at : at + random.randint(0, 2)] = random.choices(words, k=random.randint(0, 2))
        try:
            parse_statement(" ".join(tokens))
            parsed += 1
        except exdbsql.Error as error:
            assert error.sqlstate in ("42601", "0A000")
    assert parsed > 100


def test_operators_are_single_tokens():
    tokens = tokenize("a<->b<=-c*/* x */@>--y\n?&d")
    assert [token.value for token in tokens if token.kind is not TokenKind.WORD] == [
        "<->",
        "<=",
        "-",
        "*",
        "@>",
        "?",
        "&",
    ]
